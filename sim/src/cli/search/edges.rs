//! Receives the compiler's coverage callbacks in the build of `sim/instrument`. Other builds never call them.
//!
//! Each edge of the control flow in `core/` has a *guard* in one array, and calls a function with that guard's address.
//! The record is per thread, and every run has a new thread.

#![allow(unsafe_code, reason = "the compiler calls these functions by name")]
#![cfg_attr(test, allow(dead_code, reason = "a build of tests does not export the callbacks"))]

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicUsize, Ordering};

/// More than the number of edges in `core/`.
const EDGES_MAX: usize = 1 << 20;

static FIRST_GUARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_TAKEN: [Cell<bool>; EDGES_MAX] = const { [const { Cell::new(false) }; EDGES_MAX] };
    static NEW: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
}

#[cfg_attr(not(test), unsafe(no_mangle))]
extern "C" fn __sanitizer_cov_trace_pc_guard_init(first: *const u32, end: *const u32) {
    assert!((end.addr() - first.addr()) / size_of::<u32>() <= EDGES_MAX, "raise EDGES_MAX");
    FIRST_GUARD.store(first.addr(), Ordering::Relaxed);
}

#[cfg_attr(not(test), unsafe(no_mangle))]
extern "C" fn __sanitizer_cov_trace_pc_guard(guard: *const u32) {
    if !IS_TAKEN.with(|is_taken| is_taken[guard.addr() / size_of::<u32>() % EDGES_MAX].replace(true)) {
        add_new(guard);
    }
}

#[cold]
#[inline(never)]
fn add_new(guard: *const u32) {
    let edge = (guard.addr() - FIRST_GUARD.load(Ordering::Relaxed)) / size_of::<u32>();
    // The list is gone while the thread ends.
    let _ = NEW.try_with(|new| new.borrow_mut().push(edge as u32));
}

/// Returns the edges that this thread has taken for the first time since the last call.
pub(super) fn take_new() -> Vec<u32> {
    NEW.take()
}
