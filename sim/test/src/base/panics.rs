//! Catches the panics of simulated processes, so that a panic fails only its own run.

use core::any::Any;
use core::cell::{Cell, RefCell};
use core::panic::AssertUnwindSafe;
use core::sync::atomic::{AtomicBool, Ordering};
use std::io::Write as _;
use std::panic::{PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::{Arc, Mutex};

thread_local! {
    /// Whether panic messages are suppressed on this thread.
    static IS_OUTPUT_SUPPRESSED: Cell<bool> = const { Cell::new(false) };
    /// The source location of this thread's latest panic.
    static LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
    /// The location and message of the first panic since `first_in` started.
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    /// A part of the message of the panics that `first_in` ignores.
    static EXPECTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

static IS_HOOK_INSTALLED: AtomicBool = AtomicBool::new(false);

/// A panic hook that records each panic, and then calls the previous hook.
struct Hook {
    previous: Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>,
}

impl Hook {
    fn on_panic(&self, info: &PanicHookInfo<'_>) {
        let location = info.location().map(|location| format!("{}:{}", location.file(), location.line()));
        let message = panic_message(info.payload());
        if EXPECTED.get().is_some_and(|text| message.contains(text)) {
            return;
        }

        let first = FIRST_PANIC
            .take()
            .unwrap_or_else(|| format!("{}: {message}", location.as_deref().unwrap_or_default()));

        // Write the first panic directly to stderr. The process is about to abort, so the test harness will
        // never print the output that it has captured.
        if message == "panic in a destructor during cleanup" {
            let _ = writeln!(std::io::stderr(), "a destructor panicked after the panic at {first}");
        }

        FIRST_PANIC.set(Some(first));
        LOCATION.set(location);
        if !IS_OUTPUT_SUPPRESSED.get() {
            (self.previous)(info);
        }
    }
}

/// Marks the hook as uninstalled when the application replaces it, so that it is installed again. Without
/// this hook, panics in Tokio tasks would go unnoticed.
impl Drop for Hook {
    fn drop(&mut self) {
        IS_HOOK_INSTALLED.store(false, Ordering::Release);
    }
}

fn install_hook() {
    static INSTALLING: Mutex<()> = Mutex::new(());

    // A panicking thread must not change the hook.
    if IS_HOOK_INSTALLED.load(Ordering::Acquire) || std::thread::panicking() {
        return;
    }

    let _installing = INSTALLING.lock();
    if !IS_HOOK_INSTALLED.load(Ordering::Acquire) {
        let hook = Arc::new(Hook { previous: take_hook() });
        let installed = Arc::clone(&hook);

        // The local `hook` keeps the `Hook` alive until the flag is set. Otherwise, if another thread
        // replaced the hook right now, `Hook::drop` could clear the flag too early.
        set_hook(Box::new(move |info| installed.on_panic(info)));
        IS_HOOK_INSTALLED.store(true, Ordering::Release);
    }
}

/// Calls `f`. If `f` panics, returns the panic's location and message.
#[doc(hidden)]
pub fn catch<R>(f: impl FnOnce() -> R) -> Result<R, String> {
    install_hook();
    catch_unwind(AssertUnwindSafe(f)).map_err(|panic| {
        let location = LOCATION.with_borrow_mut(Option::take);
        let text = panic_message(&*panic);
        location.map_or_else(|| text.clone(), |location| format!("{location}: {text}"))
    })
}

/// Calls `f`, and returns its first panic. This includes panics that are caught inside `f`, such as those of
/// Tokio tasks, unless their message contains `expected`.
#[cfg(feature = "tokio")]
pub(crate) fn first_in(expected: Option<&'static str>, f: impl FnOnce()) -> Option<String> {
    FIRST_PANIC.set(None);
    EXPECTED.set(expected);
    let result = catch(f);
    EXPECTED.set(None);
    FIRST_PANIC.take().or(result.err())
}

/// Calls `f` without printing panic messages, for example to repeat a run that is known to panic.
pub(crate) fn quietly<R>(f: impl FnOnce() -> R) -> R {
    struct SuppressionGuard(bool);
    impl Drop for SuppressionGuard {
        fn drop(&mut self) {
            IS_OUTPUT_SUPPRESSED.set(self.0);
        }
    }

    let _restore = SuppressionGuard(IS_OUTPUT_SUPPRESSED.replace(true));
    f()
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().map(str::to_owned);
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caught_panic_includes_location_and_message() {
        let text = quietly(|| catch(|| panic!("seven {}", 7)).expect_err("the closure panics"));
        assert!(text.starts_with(file!()) && text.ends_with(": seven 7"), "{text}");
    }
}
