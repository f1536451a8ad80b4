//! Keeps warnings in a task's status for as long as they apply. Each attempt of a task is a process of its own.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most warnings that the status shows. The log has all of them.
const SHOWN_MAX: usize = 10;

static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn current() -> MutexGuard<'static, Vec<String>> {
    WARNINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn show(warnings: &[String]) {
    let lines: Vec<String> = warnings.iter().take(SHOWN_MAX).map(|warning| format!("warning: {warning}")).collect();
    tidelog_sdk::progress(lines.join("; "));
}

/// Replaces the warnings in the status, and logs those that are new.
pub fn set_warnings(warnings: Vec<String>) {
    let mut current = current();
    if *current != warnings {
        warnings.iter().filter(|warning| !current.contains(warning)).for_each(tidelog_sdk::warn);
        show(&warnings);
        *current = warnings;
    }
}

/// Restarts the timeout of the current call, and keeps the warnings.
pub fn restart_call_timeout() {
    show(&current());
}
