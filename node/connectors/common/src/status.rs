//! Composes the text in a task's status, and logs each warning once. Each attempt of a task is a process of its own.

use std::sync::{Mutex, PoisonError};

/// The worker cuts a longer text.
const CHARS_MAX: usize = 500;
/// The room for the number of the warnings that do not fit.
const REMAINDER_CHARS: usize = 40;
const INCIDENTS_MAX: usize = 1000;

static STATUS: Mutex<Status> = Mutex::new(Status::new());

struct Status {
    delay: String,
    activity: String,
    warnings: Vec<String>,
    incidents: Vec<String>,
    shown: String,
}

impl Status {
    const fn new() -> Self {
        Self {
            delay: String::new(),
            activity: String::new(),
            warnings: Vec::new(),
            incidents: Vec::new(),
            shown: String::new(),
        }
    }

    fn text(&self) -> String {
        let states = [&self.delay, &self.activity].into_iter().filter(|text| !text.is_empty());
        let warnings = self.warnings.iter().chain(self.incidents.iter().rev()).map(|text| format!("warning: {text}"));
        let parts: Vec<String> = states.cloned().chain(warnings).collect();
        let mut text = parts.first().cloned().unwrap_or_default();
        for (index, part) in parts.iter().enumerate().skip(1) {
            if text.chars().count() + part.chars().count() > CHARS_MAX - REMAINDER_CHARS {
                return format!("{text}; {} more in the worker's log", parts.len() - index);
            }
            text = format!("{text}; {part}");
        }
        text
    }
}

fn update(change: impl FnOnce(&mut Status)) {
    let mut status = STATUS.lock().unwrap_or_else(PoisonError::into_inner);
    change(&mut status);
    let text = status.text();
    if text != status.shown {
        tidelog_sdk::progress(&text);
        status.shown = text;
    }
}

/// Shows what keeps the whole task from making progress. An empty text clears it.
pub fn set_delay(text: String) {
    update(|status| {
        if status.delay != text && !text.is_empty() {
            tidelog_sdk::warn(&text);
        }
        status.delay = text;
    });
}

/// Shows the progress of a long operation. An empty text clears it.
pub fn set_activity(text: impl Into<String>) {
    update(|status| status.activity = text.into());
}

/// Replaces the warnings about problems that last until their cause is removed.
pub fn set_warnings(warnings: Vec<String>) {
    update(|status| {
        warnings.iter().filter(|text| !status.warnings.contains(text)).for_each(tidelog_sdk::warn);
        status.warnings = warnings;
    });
}

/// Adds a warning about something that has happened. It stays until the task restarts.
pub fn report(incident: String) {
    update(|status| {
        if !status.incidents.contains(&incident) {
            tidelog_sdk::warn(&incident);
            if status.incidents.len() == INCIDENTS_MAX {
                status.incidents.remove(0);
            }
            status.incidents.push(incident);
        }
    });
}

/// Restarts the timeout of the current call, and keeps the text.
pub fn restart_call_timeout() {
    update(|status| tidelog_sdk::progress(&status.shown));
}

/// Lists the first few names for a message.
pub fn list(names: impl IntoIterator<Item = String>) -> String {
    const SHOWN: usize = 10;
    let mut names = names.into_iter();
    let shown = names.by_ref().take(SHOWN).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => shown,
        others => format!("{shown} and {others} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_that_do_not_fit_are_counted() {
        let status = Status { activity: "a".to_owned(), warnings: vec!["é".repeat(300); 3], ..Status::new() };
        assert_eq!(status.text(), format!("a; warning: {}; 2 more in the worker's log", "é".repeat(300)));
    }
}
