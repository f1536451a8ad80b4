//! The switch of a mutated copy, which gets this file as its module `mutation`: `TIDELOG_MUTATION=N` selects one mutation, and
//! `TIDELOG_MUTATION=tell` none, but each is named on standard error when it would first make a difference.
#![allow(unsafe_code, missing_docs)]

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The mutations that are selected, or still to be told of. Any other costs the comparison of one byte.
static ARMED: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];
static TELLING: AtomicBool = AtomicBool::new(false);

extern "C" fn select() {
    let word = std::env::var("TIDELOG_MUTATION").unwrap_or_default();
    if word == "tell" {
        TELLING.store(true, Relaxed);
        ARMED.iter().for_each(|armed| armed.store(true, Relaxed));
    } else if let Ok(number) = word.parse::<u16>() {
        ARMED[usize::from(number)].store(true, Relaxed);
    }
}

#[used]
#[unsafe(link_section = ".init_array")]
static SELECT: extern "C" fn() = select;

/// `extern "C"` does not unwind: its callers need no code to clean up behind it.
#[cold]
#[inline(never)]
extern "C" fn fires(number: u16) -> bool {
    let telling = TELLING.load(Relaxed);
    if telling {
        ARMED[usize::from(number)].store(false, Relaxed);
        std::io::stderr().write_all(format!("mutation {number}\n").as_bytes()).expect("the judge listens");
    }
    !telling
}

/// Asked only where the mutation would make a difference.
#[inline(always)]
pub(crate) fn is(number: u16) -> bool {
    ARMED[number as usize].load(Relaxed) && fires(number)
}

#[inline(always)]
pub(crate) fn instead(number: u16, other: bool, holds: bool) -> bool {
    holds != (other != holds && is(number))
}

/// Three mutations: negated, always true, always false.
#[inline(always)]
pub(crate) fn condition(first: u16, holds: bool) -> bool {
    holds != (is(first) || is(first.wrapping_add(1 + holds as u16)))
}
