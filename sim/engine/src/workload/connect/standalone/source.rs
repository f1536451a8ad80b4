//! The file or the mock system from which the source connector reads, and the program that writes to it.

use tidelog_protocol::rng::Rng;

use super::disk::Disk;
use super::log_rotation::LogRotation;
use super::upstream::{Lines, System};
use crate::scenario::{ConnectSpec, Scenario};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

#[derive(Debug)]
pub(super) struct Source {
    /// The mock source system, or `None` if the source is a file.
    pub(super) system: Option<System>,
    pub(super) disk: Disk,
    rotation: LogRotation,
    /// The mean time between two writes, in microseconds.
    pause: u64,
    /// Whether the sink's server rejects some lines.
    has_refused_lines: bool,
    /// The number of bytes that were confirmed as committed. A slot or a queue has discarded them.
    confirmed: usize,
    next_write_at: u64,
    /// The remainder of a partially written line.
    partial_line: Vec<u8>,
}

impl Source {
    pub(super) fn new(spec: &ConnectSpec, scenario: &Scenario) -> Self {
        Self {
            system: System::numbered(spec.upstream),
            disk: Disk::default(),
            rotation: LogRotation::new(scenario),
            pause: spec.pause,
            has_refused_lines: spec.outlet != 0,
            confirmed: 0,
            next_write_at: 0,
            partial_line: Vec::new(),
        }
    }

    /// Returns the time of the next write, unless the last line is complete.
    pub(super) fn next_write(&self, is_draining: bool) -> Option<u64> {
        (!is_draining || !self.partial_line.is_empty()).then_some(self.next_write_at)
    }

    /// Returns what the connector of a mock system reads.
    pub(super) fn lines(&mut self, is_draining: bool) -> Lines<'_> {
        let ended = self.next_write(is_draining).is_none();
        Lines { text: &self.disk.bytes, ended, discarded: &mut self.confirmed }
    }

    /// Returns whether the last line is complete, and a system that discards committed lines has discarded them all.
    pub(super) fn is_settled(&self) -> bool {
        let awaits_commit =
            self.system.is_some_and(System::discards_committed) && self.confirmed < self.disk.bytes.len();
        self.partial_line.is_empty() && !awaits_commit
    }

    /// Appends lines to the source. Sometimes holds back the second half of the data until the next call.
    pub(super) fn write_lines(
        &mut self,
        is_draining: bool,
        offsets: &Disk,
        rng: &mut Rng,
        cx: &mut WorkloadContext<'_>,
    ) {
        let mut text = std::mem::take(&mut self.partial_line);
        let count = if is_draining { 0 } else { rng.between(1, 5) };
        for _ in 0..count {
            let pad = if rng.per_mille(30) { rng.between(500, 5_000) } else { rng.between(0, 60) };
            let refused = self.has_refused_lines && rng.per_mille(30);
            let nth = cx.recorder.rows().count();
            let mark = if refused { "!" } else { "" };
            let line = format!("{nth}{mark}{}", ".".repeat(pad as usize));
            cx.recorder.rows().written(line.as_bytes(), refused);
            cx.shared.count_work("source_lines_written", 1);
            text.extend_from_slice(line.as_bytes());
            text.push(b'\n');
        }
        if rng.per_mille(200) {
            self.partial_line = text.split_off(text.len() / 2);
        }
        if let Some(rotation) = self.rotation.before_write(&mut self.disk, offsets) {
            cx.recorder.connect_event(ConnectEvent::new(false, rotation));
        }
        self.disk.bytes.extend(text);
        self.disk.durable = self.disk.bytes.len();
        self.next_write_at = cx.now + rng.between(self.pause / 2, self.pause * 3 / 2);
    }
}
