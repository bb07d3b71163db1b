//! Panics of simulated processes. They are the failure of one run, and must not end the others.

use core::any::Any;
use core::cell::{Cell, RefCell};
use core::panic::AssertUnwindSafe;
use std::panic::{catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// Whether panics of this thread are expected, and print nothing.
    static QUIET: Cell<bool> = const { Cell::new(false) };
    /// The place in the source of the latest panic of this thread.
    static PLACE: RefCell<Option<String>> = const { RefCell::new(None) };
    /// The place and message of the first panic since `first_in` cleared it.
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Adds the places of panics to what the program does at a panic.
fn watch() {
    HOOK.call_once(|| {
        let before = take_hook();
        set_hook(Box::new(move |info| {
            let place = info.location().map(|place| format!("{}:{}", place.file(), place.line()));
            let describe =
                || format!("{}: {}", place.as_deref().unwrap_or_default(), text_of(info.payload()));
            FIRST.with_borrow_mut(|first| _ = first.get_or_insert_with(describe));
            PLACE.with_borrow_mut(|latest| *latest = place);
            if !QUIET.get() {
                before(info);
            }
        }));
    });
}

/// Calls `f`. If it panics, returns the place and the text of the panic.
pub(crate) fn catch<R>(f: impl FnOnce() -> R) -> Result<R, String> {
    watch();
    catch_unwind(AssertUnwindSafe(f)).map_err(|panic| {
        let place = PLACE.with_borrow_mut(Option::take);
        let text = text_of(&*panic);
        place.map_or_else(|| text.clone(), |place| format!("{place}: {text}"))
    })
}

/// Calls `f`, and returns its first panic, even one that `f` catches, as Tokio does for a task.
#[cfg(feature = "tokio")]
pub(crate) fn first_in(f: impl FnOnce()) -> Option<String> {
    FIRST.set(None);
    let result = catch(f);
    FIRST.take().or(result.err())
}

/// Calls `f`, whose panics print nothing: they are expected, as when a run that panics is run again and again.
pub(crate) fn quietly<R>(f: impl FnOnce() -> R) -> R {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            QUIET.set(self.0);
        }
    }
    let _restore = Restore(QUIET.replace(true));
    f()
}

fn text_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().map(str::to_owned);
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_told_with_its_place() {
        let text = quietly(|| catch(|| panic!("seven {}", 7)).expect_err("it panics"));
        assert!(text.starts_with(file!()) && text.ends_with(": seven 7"), "{text}");
    }
}
