//! Composes the text in the task's status, and logs each warning once. A process runs one task, so the state is global.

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
    findings: Vec<String>,
    incidents: Vec<String>,
    shown: String,
}

impl Status {
    const fn new() -> Self {
        Self {
            delay: String::new(),
            activity: String::new(),
            findings: Vec::new(),
            incidents: Vec::new(),
            shown: String::new(),
        }
    }

    fn text(&self) -> String {
        let states = [&self.delay, &self.activity].into_iter().filter(|text| !text.is_empty());
        let parts: Vec<&String> = states.chain(&self.findings).chain(self.incidents.iter().rev()).collect();
        let mut text = parts.first().map_or_else(String::new, |first| (*first).clone());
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
pub(crate) fn set_delay(text: String) {
    update(|status| {
        if status.delay != text && !text.is_empty() {
            tidelog_sdk::warn(&text);
        }
        status.delay = text;
    });
}

/// Shows the progress of a long operation. An empty text clears it.
pub(crate) fn set_activity(text: impl Into<String>) {
    update(|status| status.activity = text.into());
}

/// Replaces the warnings about problems that last until their cause is removed.
pub(crate) fn set_findings(findings: Vec<String>) {
    update(|status| {
        findings.iter().filter(|text| !status.findings.contains(text)).for_each(tidelog_sdk::warn);
        status.findings = findings;
    });
}

/// Adds a warning about something that has happened. It stays until the task restarts.
pub(crate) fn report(incident: String) {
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

/// Lists the first few names for a message.
pub(crate) fn list(names: impl IntoIterator<Item = String>) -> String {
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
        let status = Status { activity: "a".to_owned(), findings: vec!["é".repeat(300); 3], ..Status::new() };
        assert_eq!(status.text(), format!("a; {}; 2 more in the worker's log", "é".repeat(300)));
    }
}
