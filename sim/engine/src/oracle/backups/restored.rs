//! Starts a broker on a restored disk, and reads what it has found.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use tidelog_broker::backup::Restore;
use tidelog_broker::broker::{Boot, Broker, Config};
use tidelog_broker::effect::Effect;
use tidelog_broker::object_store::names::{self, Kind};
use tidelog_protocol::id::{FileKind, NodeId, Offset, RaftGroupId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Instant, Now, Timestamp};

use super::Violation;
use super::history::State;
use crate::machine::offline::Offline;
use crate::machine::restore_host::Written;
use crate::machine::store::ObjectStore;
use crate::oracle::hooks::Run;

pub(super) const NODE: NodeId = NodeId(77);
/// The most steps of the broker, one in each millisecond.
const STEPS_MAX: u64 = 30_000;

/// A batch, or the summary of a remote segment, which stands for the segment's last offset.
#[derive(PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) offsets: Range<Offset>,
    pub(super) is_control: bool,
    bytes: Bytes,
}

/// A Raft group as the broker has found it.
pub(super) struct Found {
    pub(super) state: State,
    /// The pieces from the log start offset on, by their first offset.
    pub(super) pieces: BTreeMap<Offset, Piece>,
}

impl Found {
    fn add(&mut self, piece: Piece) {
        if piece.offsets.end > self.state.log_start {
            self.pieces.insert(piece.offsets.start, piece);
        }
    }
}

pub(super) type Groups = BTreeMap<RaftGroupId, Found>;

/// `problem` completes the clause "a broker on the restored files ...".
pub(super) fn misrestored(problem: &str) -> Violation {
    Violation::new("backup-misrestored", format!("a broker on the restored files {problem}"))
}

/// Returns what a broker finds on a restored node, if it goes on to serve all Raft groups from intact files.
pub(super) fn start(run: &Run<'_>, written: &Written, remote: &ObjectStore, time_ms: i64) -> Result<Groups, Violation> {
    let mut config = Config {
        node: NODE,
        directory: written.directory,
        voters: [NODE].into(),
        newest_level: FeatureLevel::NEWEST,
        ..run.hosts[0].config.clone()
    };
    config.settings.membership = Default::default();
    let mut broker = Broker::new(config, Boot { counter: Restore::BOOTS + 1, seed: run.scenario.seed });
    let mut disk = written.disk.copy();
    let mut offline = Offline::default();
    let mut groups = Groups::new();
    for millis in 0..STEPS_MAX {
        let now = Now { mono: Instant(millis * 1_000), wall: Timestamp(time_ms + millis as i64) };
        for effect in offline.step(&mut broker, now, &mut disk) {
            if let Effect::Halt(reason) = effect {
                return Err(misrestored(&format!("halts: {reason:?}")));
            }
        }
        let statuses = broker.status().groups;
        for status in &statuses {
            let state = State { digest: status.digest, log_start: status.log_start, next_offset: status.next_offset };
            groups.entry(status.group).or_insert_with(|| read_segments(&broker, written, status.group, state));
        }
        let serving = statuses.iter().filter(|status| status.serving).count();
        if serving == written.image.partitions() + 1 && offline.inputs.is_empty() {
            let audit = broker.inspect().audit(|file| disk.content(file));
            if let Some(damage) = audit.groups.into_iter().find_map(|group| group.damage) {
                return Err(misrestored(&format!("has damaged files: {damage}")));
            }
            add_remote_segments(written, remote, &mut groups);
            return Ok(groups);
        }
    }
    Err(misrestored(&format!("does not serve all partitions, and waits for {:?}", broker.status().waiting_for)))
}

fn read_segments(broker: &Broker, written: &Written, group: RaftGroupId, state: State) -> Found {
    let mut found = Found { state, pieces: BTreeMap::new() };
    for file in written.disk.files() {
        if file.kind() != FileKind::Segment || broker.inspect().owner_of(file) != Some(group) {
            continue;
        }
        // The audit reports an invalid batch.
        for batch in views(written.disk.content(file).unwrap_or_default(), Check::Crc).flatten() {
            let offsets = batch.base_offset()..Offset(batch.last_offset().0 + 1);
            found.add(Piece { offsets, is_control: batch.header().is_control(), bytes: batch.bytes().clone() });
        }
    }
    found
}

fn add_remote_segments(written: &Written, remote: &ObjectStore, groups: &mut Groups) {
    for topic in written.image.topics().values() {
        let prefix = names::topic_prefix(written.image.cluster(), &topic.name, topic.id);
        for (name, bytes) in &remote.objects {
            if let Some((_, partition, object)) = name.strip_prefix(&prefix).and_then(names::parse_in_topic)
                && matches!(object.kind, Kind::Summary(_))
                && let Some(found) = groups.get_mut(&topic.partitions[partition as usize].group)
            {
                let end = object.folder.offset;
                found.add(Piece { offsets: Offset(end.0 - 1)..end, is_control: false, bytes: bytes.clone() });
            }
        }
    }
}
