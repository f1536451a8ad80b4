//! Checks a connector pipeline that copies lines from one file to another: every line arrives at least once, and no
//! unknown line appears.
//!
//! Lines that the sink's server rejects must appear in the dead letter queue instead.
//!
//! Lines are numbered in the order in which they are written. A restarted worker resumes from an offset below which
//! everything was delivered. Lines may therefore repeat, but a line never arrives for the first time before its
//! predecessor. An exactly-once source must also commit no line twice.

use std::collections::{BTreeMap, BTreeSet};

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Fact, Stamp, Subject};

#[derive(Clone, Debug)]
struct Row {
    line: Vec<u8>,
    refused: bool,
    /// Whether later lines may overtake it.
    is_interrupted: bool,
    written: Stamp,
}

impl Row {
    fn fact(&self, nth: usize) -> Fact {
        self.written.fact(format!("Line {nth} is written to the source"))
    }
}

/// The connector pipeline checker. See the [module documentation](self).
#[derive(Clone, Debug, Default)]
pub struct Rows {
    now: Stamp,
    written: Vec<Row>,
    replayed: u64,
    /// The lines that an exactly-once source has committed to its topic, each with the time of its read.
    committed: BTreeMap<Vec<u8>, u64>,
    /// The number of the first line that was found to be skipped or lost.
    first_lost: Option<usize>,
    violations: Violations,
}

impl Rows {
    /// Records a line written to the source file, and whether the sink's server will reject it. Lines must be unique.
    pub fn written(&mut self, line: &[u8], refused: bool) {
        self.written.push(Row { line: line.to_vec(), refused, is_interrupted: false, written: self.now });
    }

    /// Allows later lines to overtake each line that was written so far and that `file` lacks.
    pub fn interrupt(&mut self, file: &[u8]) {
        let present: BTreeSet<&[u8]> = lines(file).collect();
        for row in &mut self.written {
            row.is_interrupted |= !row.refused && !present.contains(&row.line[..]);
        }
    }

    /// Whether later lines may overtake the line with this number.
    pub fn is_interrupted(&self, nth: u64) -> bool {
        self.written[nth as usize].is_interrupted
    }

    /// Whether `file` contains the last line that was written with this value of `refused`.
    pub fn ends(&self, file: &[u8], refused: bool) -> bool {
        let last = self.written.iter().rev().find(|row| row.refused == refused);
        last.is_none_or(|last| lines(file).any(|line| line == last.line))
    }

    /// Whether `file` contains all lines that were written with this value of `refused`.
    pub fn is_whole(&self, file: &[u8], refused: bool) -> bool {
        self.first_missing(file, refused).is_none()
    }

    /// Returns the first line that was written with this value of `refused` and that `file` lacks.
    pub fn first_missing(&self, file: &[u8], refused: bool) -> Option<&[u8]> {
        let present: BTreeSet<&[u8]> = lines(file).collect();
        let expected = self.written.iter().filter(|row| row.refused == refused);
        expected.map(|row| &row.line[..]).find(|line| !present.contains(line))
    }

    /// Returns the line of the first violation that is about a skipped or lost line, if there is one.
    pub fn first_lost(&self) -> Option<&[u8]> {
        self.first_lost.map(|nth| &self.written[nth].line[..])
    }

    /// Returns the number of lines written.
    pub fn count(&self) -> u64 {
        self.written.len() as u64
    }

    /// Returns the number of duplicate deliveries.
    pub fn replayed(&self) -> u64 {
        self.replayed
    }

    /// Returns the number of the first line at or after `from` that later ones must not overtake.
    fn next(&self, from: usize) -> usize {
        let rows = self.written.iter().enumerate().skip(from);
        rows.clone().find(|(_, row)| !row.refused && !row.is_interrupted).map_or(self.written.len(), |(nth, _)| nth)
    }

    /// Checks that `file`, the contents of the dead letter queue, contains every rejected line.
    pub fn letters(&mut self, file: &[u8]) {
        let present: BTreeSet<&[u8]> = file.split(|byte| *byte == b'\n').collect();
        let is_lost = |row: &Row| row.refused && !present.contains(&row.line[..]);
        let lost = self.written.iter().filter(|row| is_lost(row)).count();
        self.first_lost = self.first_lost.or(self.written.iter().position(is_lost));
        if lost > 0 {
            self.violations.add("letter-lost", String::new(), || {
                (
                    format!("{lost} rejected lines are missing from the dead letter queue."),
                    Details::new("every rejected line in the dead letter queue", format!("{lost} are missing"))
                        .about([Subject::Connect])
                        .facts(self.written.iter().position(is_lost).map(|nth| self.written[nth].fact(nth)))
                        .fact(self.now.fact("The dead letter queue is read to its end")),
                )
            });
        }
    }

    /// Checks the final contents of the sink's file. Set `ordered` if all lines took the same path, so that their order
    /// must be preserved.
    pub fn arrived(&mut self, file: &[u8], ordered: bool) {
        let (mut next, mut present) = (self.next(0), BTreeSet::new());
        for line in file.split_inclusive(|byte| *byte == b'\n') {
            let text = line.strip_suffix(b"\n");
            let excerpt = || String::from_utf8_lossy(&line[..line.len().min(60)]).into_owned();
            let Some(nth) = text.and_then(|text| self.written.iter().position(|row| row.line == text)) else {
                self.violations.add("row-unknown", String::new(), || {
                    (
                        "A sink wrote a line that is not in the source file.".to_owned(),
                        Details::new("only lines of the source", excerpt())
                            .about([Subject::Connect])
                            .fact(self.now.fact(format!("The sink has the line {:?}", excerpt()))),
                    )
                });
                continue;
            };
            if ordered && nth > next {
                self.first_lost.get_or_insert(next);
                self.violations.add("row-skipped", String::new(), || {
                    (
                        format!("Line {nth} reached the sink before line {next}."),
                        Details::new(format!("line {next}"), format!("line {nth}"))
                            .about([Subject::Connect])
                            .facts([next, nth].map(|nth| self.written[nth].fact(nth)))
                            .fact(self.now.fact(format!("The sink has line {nth} before line {next}"))),
                    )
                });
            }
            self.replayed += u64::from(!present.insert(nth));
            next = next.max(self.next(nth + 1));
        }
        let lost = (0..self.written.len()).find(|nth| !self.written[*nth].refused && !present.contains(nth));
        if let Some(lost) = lost {
            self.first_lost.get_or_insert(lost);
            self.violations.add("row-lost", String::new(), || {
                (
                    format!("Line {lost} of {} never reached the sink.", self.written.len()),
                    Details::new(format!("line {lost} in the sink"), "it is missing")
                        .about([Subject::Connect])
                        .fact(self.written[lost].fact(lost))
                        .fact(self.now.fact(format!("The sink is read to its end, without line {lost}"))),
                )
            });
        }
    }

    /// Checks a line that a `read_committed` consumer found in the topic of an exactly-once source. Report each record
    /// once.
    pub fn committed(&mut self, line: &[u8]) {
        self.committed_from(line, self.now.at, |_, details| details);
    }

    /// Like [`Rows::committed`], for a line that the task read from its source at the time `read_at`. `explain` gets
    /// the times of both reads of a repeated line, and may add to the details.
    pub fn committed_from(&mut self, line: &[u8], read_at: u64, explain: impl FnOnce([u64; 2], Details) -> Details) {
        if let Some(other) = self.committed.insert(line.to_vec(), read_at) {
            self.violations.add("row-repeated", String::new(), || {
                let line = String::from_utf8_lossy(line);
                let (first, second) = (other.min(read_at), other.max(read_at));
                let details = Details::new(format!("the line {line:?} is committed once"), "it is committed twice")
                    .about([Subject::Connect])
                    .fact(Fact::new(first, format!("A source task reads the line {line:?}, and then commits it")))
                    .fact(Fact::new(second, "A source task reads the same line, and commits it again"));
                (
                    format!("An exactly-once source committed the line {line:?} twice."),
                    explain([first, second], details),
                )
            });
        }
    }

    /// Reports that connector tasks are in a busy loop.
    pub fn spins(&mut self) {
        self.violations.add("busy-task", String::new(), || {
            (
                "Connector tasks are in a busy loop: they were woken tens of thousands of times in one second."
                    .to_owned(),
                Details::new("idle tasks wait", "tens of thousands of steps in one second")
                    .about([Subject::Connect])
                    .fact(self.now.fact("The tasks exceed the limit of steps in one second")),
            )
        });
    }

    /// Checks that a failed connector was restarted no sooner than `least` microseconds after the failure. `after` is
    /// the actual delay.
    pub fn began(&mut self, after: u64, least: u64) {
        if after < least {
            self.violations.add("hot-loop", String::new(), || {
                let message = "A failed connector was restarted before its backoff had elapsed.".to_owned();
                let details = Details::new(
                    format!("a backoff of at least {} ms", least / 1_000),
                    format!("{} ms", after / 1_000),
                )
                .about([Subject::Connect])
                .fact(Fact::new(self.now.at.saturating_sub(after), "A connector fails"))
                .fact(self.now.fact(format!("The connector is restarted after {after} microseconds")));
                (message, details)
            });
        }
    }

    /// Reports that a connector's password was found in `location`.
    pub fn secret_leaked(&mut self, location: &'static str) {
        self.violations.add("secret-told", location.to_owned(), || {
            (
                format!("A connector's password was leaked in {location}."),
                Details::new("the password is masked", "it is in plain text")
                    .about([Subject::Connect])
                    .fact(self.now.fact(format!("The password appears in {location}"))),
            )
        });
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}

/// Returns the newline-terminated lines of `file`.
fn lines(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    file.split_inclusive(|byte| *byte == b'\n').filter_map(|line| line.strip_suffix(b"\n"))
}
