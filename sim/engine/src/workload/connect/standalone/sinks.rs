//! The files and the server to which the sink connectors write, and the check that all lines have reached them.

use tidelog_protocol::rng::Rng;

use super::disk::Disk;
use super::server::Server;
use super::shared_sink::{self, SharedSink};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::{ConnectSpec, SECOND, Scenario};
use crate::workload::program::WorkloadContext;

/// The time within which a client learns of a denial, in microseconds.
const DENIAL_ARRIVES_WITHIN: u64 = SECOND;

#[derive(Debug)]
pub(super) struct Sinks {
    pub(super) file: Disk,
    /// The file to which a second sink copies the dead letter queue of the first.
    pub(super) letters: Disk,
    pub(super) shared: SharedSink,
    pub(super) server: Server,
    /// Whether the main sink writes to the server instead of the file.
    uses_server: bool,
    is_ordered: bool,
    /// The last denial of a write, and the number of lines, when lines in flight were last allowed to be overtaken.
    interrupted: (u64, u64),
    /// When the first line that the sink lacks was last looked up.
    missing_checked_at: u64,
    /// The size of the main sink's output, in lines or bytes, and when it last grew.
    size: usize,
    grown_at: u64,
}

impl Sinks {
    pub(super) fn new(spec: &ConnectSpec, scenario: &Scenario, rng: Rng) -> Self {
        Self {
            file: Disk::default(),
            letters: Disk::default(),
            shared: SharedSink::new(scenario),
            server: Server::new(spec.moods, rng),
            uses_server: spec.outlet != 0,
            is_ordered: spec.partitions == 1,
            interrupted: (0, 0),
            missing_checked_at: 0,
            size: 0,
            grown_at: 0,
        }
    }

    /// Returns the file of a connector and the server. Any connector that is no sink has the file `source`.
    pub(super) fn systems_of<'a>(
        &'a mut self,
        connector: &str,
        source: &'a mut Disk,
    ) -> (&'a mut Disk, &'a mut Server) {
        let disk = match connector {
            "sink" => &mut self.file,
            "letters" => &mut self.letters,
            shared_sink::NAME => &mut self.shared.disk,
            _ => source,
        };
        (disk, &mut self.server)
    }

    /// Returns the lines that the main sink has received.
    pub(super) fn output(&self) -> Vec<u8> {
        if self.uses_server { self.server.text() } else { self.file.bytes.clone() }
    }

    pub(super) fn observe_growth(&mut self, now: u64) {
        let size = if self.uses_server { self.server.line_count() } else { self.file.bytes.len() };
        if size > std::mem::replace(&mut self.size, size) {
            self.grown_at = now;
        }
    }

    pub(super) fn grown_at(&self) -> u64 {
        self.grown_at
    }

    /// Allows later lines to overtake those that are in flight when a broker denies a write.
    pub(super) fn observe_denials(&mut self, cx: &mut WorkloadContext<'_>) {
        let denied_at = cx.user.and_then(|user| cx.disturbances.end_of(Disturbance::DeniedWriter(user)));
        let Some(denied_at) = denied_at.filter(|_| self.is_ordered) else { return };
        let count = cx.recorder.rows().count();
        let has_new_lines = count > self.interrupted.1 && cx.now <= denied_at + DENIAL_ARRIVES_WITHIN;
        if denied_at > self.interrupted.0 || has_new_lines {
            self.interrupted = (denied_at, count);
            cx.recorder.rows().interrupt(&self.output());
        }
    }

    /// Returns whether all lines have arrived, and if so reports them to the checker.
    pub(super) fn check_complete(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        let output = self.output();
        let ordered = self.is_ordered && self.interrupted.0 == 0;
        let rows = cx.recorder.rows();
        let all = |file: &[u8], refused| if ordered { rows.ends(file, refused) } else { rows.is_whole(file, refused) };
        if !self.server.needs_retry
            && all(&output, false)
            && all(&self.letters.bytes, true)
            && self.shared.await_audit(cx)
        {
            let rows = cx.recorder.rows();
            rows.arrived(&output, self.is_ordered);
            for nth in (0..rows.count()).filter(|_| self.is_ordered) {
                cx.disturbances.count(Rule::RowSkipped, rows.is_interrupted(nth));
            }
            rows.letters(&self.letters.bytes);
            cx.recorder.row_trail.awaited = None;
            return true;
        }
        if self.missing_checked_at + SECOND <= cx.now {
            self.missing_checked_at = cx.now;
            let rows = cx.recorder.rows();
            let missing = rows.first_missing(&output, false).or_else(|| rows.first_missing(&self.letters.bytes, true));
            cx.recorder.row_trail.awaited = missing.map(<[u8]>::to_vec);
        }
        false
    }
}
