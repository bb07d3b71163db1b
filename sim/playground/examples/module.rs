//! The simulator as a module: the page writes a request into `room`, calls `ask`, and reads the answer at `answer`.
#![expect(unsafe_code, reason = "the functions have names that the page can call")]

use std::cell::RefCell;

use bruit_sim::playground::Playground;

#[derive(Default)]
struct Page {
    playground: Playground,
    request: Vec<u8>,
    answer: String,
}

thread_local! {
    static PAGE: RefCell<Page> = RefCell::default();
}

/// Allocates a request buffer of this many bytes, and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn room(bytes: usize) -> *mut u8 {
    PAGE.with_borrow_mut(|page| {
        page.request = vec![0; bytes];
        page.request.as_mut_ptr()
    })
}

/// Executes the request, and returns the length of the response.
#[unsafe(no_mangle)]
pub extern "C" fn ask() -> usize {
    PAGE.with_borrow_mut(|page| {
        page.answer = page.playground.ask(&String::from_utf8_lossy(&page.request));
        page.answer.len()
    })
}

/// Returns the address of the response.
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> *const u8 {
    PAGE.with_borrow(|page| page.answer.as_ptr())
}
