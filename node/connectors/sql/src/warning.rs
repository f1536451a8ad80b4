//! Warnings about conditions that recur with each row or each poll.

use std::sync::{Mutex, PoisonError};

use tidelog_connectors_common::status;

/// Beyond this number of different warnings, the oldest is forgotten.
const REMEMBERED_MAX: usize = 1_000;

/// Logs a warning unless this attempt of the task has done so already, and keeps it in the task's status.
pub(crate) fn warn_once(message: String) {
    static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let mut warnings = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    if warnings.contains(&message) {
        return;
    }
    if warnings.len() == REMEMBERED_MAX {
        warnings.remove(0);
    }
    warnings.push(message);
    status::set_warnings(warnings.clone());
}
