//! The run-time switch, added to the instrumented broker crate as its `mutation` module.
//!
//! `TIDELOG_MUTATION=N` enables mutation N. `TIDELOG_MUTATION=tell` enables none, but prints each mutation's number to
//! stderr the first time that it would change the execution.
#![allow(unsafe_code, missing_docs)]

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The mutations that are enabled or not yet reported. Any other mutation costs only a one-byte comparison.
static ARMED: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];
static REPORTING: AtomicBool = AtomicBool::new(false);

extern "C" fn select() {
    let selection = std::env::var("TIDELOG_MUTATION").unwrap_or_default();
    if selection == "tell" {
        REPORTING.store(true, Relaxed);
        ARMED.iter().for_each(|armed| armed.store(true, Relaxed));
    } else if let Ok(number) = selection.parse::<u16>() {
        ARMED[usize::from(number)].store(true, Relaxed);
    }
}

#[used]
#[unsafe(link_section = ".init_array")]
static SELECT: extern "C" fn() = select;

/// `extern "C"` cannot unwind, so the many call sites need no cleanup code.
#[cold]
#[inline(never)]
extern "C" fn fires(number: u16) -> bool {
    let reporting = REPORTING.load(Relaxed);
    if reporting {
        ARMED[usize::from(number)].store(false, Relaxed);
        std::io::stderr().write_all(format!("mutation {number}\n").as_bytes()).expect("stderr is writable");
    }
    !reporting
}

/// Returns whether the mutation is enabled. Call this only where it would change the execution.
#[inline(always)]
pub(crate) fn is(number: u16) -> bool {
    ARMED[number as usize].load(Relaxed) && fires(number)
}

#[inline(always)]
pub(crate) fn instead(number: u16, other: bool, holds: bool) -> bool {
    holds != (other != holds && is(number))
}

/// Applies a condition's three mutations: negated, always true and always false.
#[inline(always)]
pub(crate) fn condition(first: u16, holds: bool) -> bool {
    holds != (is(first) || is(first.wrapping_add(1 + holds as u16)))
}
