//! Warnings about conditions that recur with each row or each poll.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// Beyond this number of different warnings, some are repeated.
const REMEMBERED_MAX: usize = 10_000;

/// Logs a warning, unless this attempt of the task has done so already.
pub(crate) fn warn_once(message: String) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.contains(&message) {
        return;
    }
    tidelog_sdk::warn(&message);
    if logged.len() == REMEMBERED_MAX {
        logged.clear();
    }
    logged.insert(message);
}
