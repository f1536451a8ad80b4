//! Limits what a plugin adds to the worker's log: the length of each line, and the number of lines over time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidelog_spi::contract::FromConnector;

/// Longer lines and error messages are cut.
const LINE_BYTES_MAX: usize = 4096;
/// The lines that a plugin may log at once, and how often it earns another.
const BURST_LINES: u32 = 500;
const LINE_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum time between warnings about dropped lines.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The lines of a plugin that are not logged yet.
#[derive(Debug)]
pub(super) struct Log {
    ready: VecDeque<FromConnector>,
    /// The start of the current line of standard error, and the last line that was not blank.
    partial: Vec<u8>,
    last: Vec<u8>,
    allowance: u32,
    earned_until: Instant,
    dropped: u64,
    warned_at: Option<Instant>,
}

impl Log {
    pub(super) fn new(now: Instant) -> Self {
        let (ready, partial, last) = Default::default();
        Self { ready, partial, last, allowance: BURST_LINES, earned_until: now, dropped: 0, warned_at: None }
    }

    pub(super) fn on_stderr(&mut self, now: Instant, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            // One extra byte shows that the line was cut.
            let room = (LINE_BYTES_MAX + 1).saturating_sub(self.partial.len());
            self.partial.extend_from_slice(&piece[..piece.len().min(room)]);
            if piece.ends_with(b"\n") {
                self.end_line(now);
            }
        }
    }

    /// Ends the current line of standard error.
    pub(super) fn end_line(&mut self, now: Instant) {
        if !self.partial.trim_ascii().is_empty() {
            std::mem::swap(&mut self.partial, &mut self.last);
            if self.admit(now) {
                self.ready.extend(self.last_stderr().map(FromConnector::Note));
            }
        }
        self.partial.clear();
    }

    /// Adds a [`FromConnector::Note`] or a [`FromConnector::Warning`].
    pub(super) fn on_message(&mut self, now: Instant, level: fn(String) -> FromConnector, text: String) {
        if self.admit(now) {
            self.ready.push_back(level(clip(text)));
        }
    }

    fn admit(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.earned_until);
        if elapsed >= LINE_INTERVAL {
            let earned = (elapsed.as_millis() / LINE_INTERVAL.as_millis()).min(BURST_LINES.into()) as u32;
            (self.allowance, self.earned_until) = ((self.allowance + earned).min(BURST_LINES), now);
        }
        let is_admitted = self.allowance > 0;
        self.allowance -= u32::from(is_admitted);
        self.dropped += u64::from(!is_admitted);
        if self.dropped > 0 && self.warned_at.is_none_or(|at| at + WARNING_INTERVAL <= now) {
            let (dropped, rate) = (std::mem::take(&mut self.dropped), 1000 / LINE_INTERVAL.as_millis());
            self.ready.push_back(FromConnector::Warning(format!(
                "the plugin logs more than {rate} lines per second, so lines are dropped ({dropped} since the last \
                 warning): make it log less"
            )));
            self.warned_at = Some(now);
        }
        is_admitted
    }

    pub(super) fn next_line(&mut self) -> Option<FromConnector> {
        self.ready.pop_front()
    }

    /// Returns the last line of standard error, which usually says why a process has crashed.
    pub(super) fn last_stderr(&self) -> Option<String> {
        (!self.last.is_empty()).then(|| clip(String::from_utf8_lossy(self.last.trim_ascii_end()).into_owned()))
    }
}

/// Cuts a text to [`LINE_BYTES_MAX`], and marks the cut.
pub(super) fn clip(text: String) -> String {
    if text.len() <= LINE_BYTES_MAX {
        return text;
    }
    let end = (0..=LINE_BYTES_MAX).rfind(|end| text.is_char_boundary(*end)).unwrap_or_default();
    format!("{}...", &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(log: &mut Log) -> Vec<FromConnector> {
        std::iter::from_fn(|| log.next_line()).collect()
    }

    #[test]
    fn stderr_is_split_into_lines_of_limited_length() {
        let now = Instant::now();
        let mut log = Log::new(now);
        for piece in ["on", "e\r\n\n  \n", &"é".repeat(LINE_BYTES_MAX), "\nlast"] {
            log.on_stderr(now, piece.as_bytes());
        }
        log.end_line(now);
        let cut = "é".repeat(LINE_BYTES_MAX / 2) + "...";
        assert_eq!(lines(&mut log), ["one", &cut, "last"].map(|line| FromConnector::Note(line.to_owned())));
    }

    #[test]
    fn flood_is_dropped_and_counted_but_its_last_line_is_kept() {
        let now = Instant::now();
        let mut log = Log::new(now);
        log.on_stderr(now, format!("{}the end\n", "x\n".repeat(10_000)).as_bytes());
        assert_eq!(lines(&mut log).len(), BURST_LINES as usize + 1);
        assert_eq!(log.last_stderr().as_deref(), Some("the end"));
        log.on_message(now + WARNING_INTERVAL, FromConnector::Note, "later".to_owned());
        let later = lines(&mut log);
        assert!(matches!(&later[..], [FromConnector::Warning(it), FromConnector::Note(_)] if it.contains("(9500 ")));
    }
}
