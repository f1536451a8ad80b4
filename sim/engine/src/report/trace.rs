//! Hashes each input, effect and event into the trace hash, and formats them for `--trace`.
//!
//! The hash covers the wire form of messages and the fields of events. Trace lines are formatted only on request.

use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use tidelog_broker::effect::Input;
use tidelog_broker::event::{BatchOutcome, Event};
use tidelog_broker::halt::Halt;
use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::peer_protocol::{Envelope, GroupMessage};
use tidelog_protocol::kafka::RequestBody;

use crate::report::digest::Digest;
use crate::report::objects::describe_result;

/// One printed line of a trace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line {
    /// Virtual microseconds since the start.
    pub at: u64,
    /// The number of steps before this line.
    pub step: u64,
    /// The `node.id` of the broker involved, if any.
    pub node: Option<u32>,
    /// A description of the input, effect or event.
    pub text: String,
}

/// A callback that receives each line of a trace.
pub type Sink = Box<dyn FnMut(Line)>;

impl std::fmt::Display for Line {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:>3}.{:06} {:>7} ", self.at / 1_000_000, self.at % 1_000_000, self.step)?;
        match self.node {
            Some(node) => write!(f, "n{node} {}", self.text),
            None => write!(f, "-- {}", self.text),
        }
    }
}

/// Hashes the bytes that a client sends. The client's version, which ends an ApiVersions request, is hashed as a fixed
/// one. A new version number then changes only the hashes of runs in which Connect workers store it.
pub(crate) fn client_bytes(digest: &mut Digest, bytes: &[u8]) {
    const VERSION_AND_TAG_COUNT: &str = concat!(env!("CARGO_PKG_VERSION"), "\0");
    match bytes.strip_suffix(VERSION_AND_TAG_COUNT.as_bytes()) {
        Some(start) => digest.bytes(&[start, b"0.2.0\0"].concat()),
        None => digest.bytes(bytes),
    }
}

/// Hashes an input. For a message, only its arrival is hashed, because its content was hashed when it was sent.
pub(crate) fn input(digest: &mut Digest, input: &Input) {
    let mut hash = |numbers: &[u64]| numbers.iter().for_each(|number| digest.word(*number));
    match input {
        Input::Wake => hash(&[1]),
        Input::Opened { conn, .. } => hash(&[2, conn.0]),
        Input::Request { conn, id, .. } => hash(&[3, conn.0, id.0]),
        Input::Closed { conn } => hash(&[4, conn.0]),
        Input::Peer { from, .. } => hash(&[5, u64::from(from.0)]),
        Input::DiskDone { op, result } => {
            hash(&[6, op.0]);
            disk_result(digest, result);
        }
        Input::Computed { job, .. } => hash(&[7, job.0]),
        Input::StoreDone { op, result } => hash(&[14, op.0, result.is_ok().into()]),
        Input::StoreProgress { op } => hash(&[60, op.0]),
        Input::Identified { conn, .. } => hash(&[12, conn.0]),
        Input::Discovered { node } => hash(&[13, u64::from(node.0)]),
        Input::Called { node, .. } => hash(&[45, u64::from(node.0)]),
        Input::OlderPeer { node } => hash(&[46, u64::from(node.0)]),
        Input::Stop => hash(&[8]),
        Input::Lost { node } => hash(&[9, u64::from(node.0)]),
        Input::Flushed { conn } => hash(&[10, conn.0]),
        Input::DiskSpace(space) => hash(&[11, space.total_bytes, space.usable_bytes]),
    }
}

/// Hashes an envelope of appends and heartbeats. Entry payloads are hashed when they are appended.
pub(crate) fn routine(digest: &mut Digest, envelope: &Envelope) {
    let mut hash = |numbers: &[u64]| numbers.iter().for_each(|number| digest.word(*number));
    hash(&[envelope.to.0.into(), envelope.leading.len() as u64]);
    for (group, term) in envelope.leading.iter().chain(envelope.quiescent.iter().flatten()) {
        hash(&[group.0, term.0]);
    }
    if let Some(status) = &envelope.status {
        hash(&[status.disk_full.into(), status.lists_all_leaders.into(), status.stopping.unwrap_or(0)]);
        status.out_of_sync.iter().for_each(|(group, node)| hash(&[group.0, node.0.into()]));
        status.watermarks.iter().flatten().for_each(|(group, log)| hash(&[group.0, log.high.0 as u64]));
    }
    for GroupMessage { group, raft, .. } in &envelope.messages {
        hash(&[group.0, raft.kind as u64, raft.term.0, raft.index.0, raft.commit.0, raft.entries.len() as u64]);
    }
}

fn disk_result(digest: &mut Digest, result: &DiskResult) {
    match result {
        Ok(DiskOutput::Listed(files)) => {
            digest.word(1);
            files.iter().for_each(|(file, len)| {
                digest.word(file.raw());
                digest.word(*len);
            });
        }
        Ok(DiskOutput::Read(bytes)) => {
            digest.word(2);
            digest.bytes(bytes);
        }
        Ok(DiskOutput::Done) => digest.word(3),
        Err(DiskError::Full) => digest.word(4),
        Err(DiskError::Missing) => digest.word(5),
        Err(DiskError::Io(_)) => digest.word(6),
    }
}

/// Hashes a disk command, including the bytes that it writes.
pub(crate) fn disk_command(digest: &mut Digest, command: &DiskCommand) {
    let mut hash = |numbers: &[u64]| numbers.iter().for_each(|number| digest.word(*number));
    match command {
        DiskCommand::List => hash(&[1]),
        DiskCommand::Read { file, at, len } => hash(&[2, file.raw(), *at, *len]),
        DiskCommand::Write { file, at, bytes, durable, cold } => {
            hash(&[3, file.raw(), *at, u64::from(*durable), u64::from(*cold)]);
            bytes.iter().for_each(|slice| digest.bytes(slice));
        }
        DiskCommand::Sync { files } => {
            hash(&[4]);
            files.iter().for_each(|file| digest.word(file.raw()));
        }
        DiskCommand::Allocate { file, len } => hash(&[5, file.raw(), *len]),
        DiskCommand::Truncate { file, len } => hash(&[6, file.raw(), *len]),
        DiskCommand::Remove { file } => hash(&[7, file.raw()]),
        DiskCommand::ReadRanges { ranges, prefetch } => {
            hash(&[8, ranges.len() as u64]);
            ranges.iter().chain(prefetch).for_each(|range| hash(&[range.file.raw(), range.at, range.len]));
        }
        DiskCommand::Discard { file, ranges } => {
            hash(&[9, file.raw()]);
            ranges.iter().for_each(|range| hash(&[range.start, range.end]));
        }
    }
}

/// Hashes a request to the object store. The name of an object covers its content.
pub(crate) fn store_command(digest: &mut Digest, command: &StoreCommand) {
    let (kind, name) = match command {
        StoreCommand::Put { name, .. } => (1, name),
        StoreCommand::Get { name, range } => (4 + range.as_ref().map_or(0, |range| range.end), name),
        StoreCommand::List { prefix, page } => (2, page.as_ref().unwrap_or(prefix)),
        StoreCommand::Delete { name } => (3, name),
    };
    digest.word(kind);
    digest.bytes(name.as_bytes());
}

/// Formats a disk command without its payload.
pub(crate) fn show_disk(command: &DiskCommand) -> String {
    match command {
        DiskCommand::Write { file, at, bytes, durable, cold: _ } => {
            let len: usize = bytes.iter().map(bytes::Bytes::len).sum();
            format!("write {file} at {at} +{len}{}", if *durable { " durable" } else { "" })
        }
        other => format!("{other:?}"),
    }
}

/// Formats an input without bulk data.
pub(crate) fn show_input(input: &Input) -> String {
    match input {
        Input::DiskDone { op, result: Ok(DiskOutput::Read(bytes)) } => {
            format!("DiskDone {op:?}: read {} bytes", bytes.len())
        }
        Input::StoreDone { op, result } => format!("StoreDone {op:?}: {}", describe_result(result)),
        Input::Request { conn, id, request } => match &request.body {
            RequestBody::Produce(produce) => {
                let topics = produce.topic_data.iter();
                let partitions =
                    topics.flat_map(|topic| topic.partition_data.iter().map(|part| (&topic.name, part.index)));
                let parts: Vec<String> = partitions
                    .zip(&request.batches)
                    .map(|((topic, partition), batch)| match batch {
                        Ok(batch) => format!(
                            "{topic}-{partition} {:?} epoch {} sequences {}..={}",
                            batch.producer_id(),
                            batch.producer_epoch(),
                            batch.base_sequence(),
                            batch.last_sequence()
                        ),
                        Err(error) => format!("{topic}-{partition} {error}"),
                    })
                    .collect();
                format!("Produce {conn:?} {id:?} acks {}: {}", produce.acks, parts.join("; "))
            }
            body => clipped(format!("{conn:?} {id:?} {body:?}"), 600),
        },
        other => clipped(format!("{other:?}"), 600),
    }
}

/// Truncates `text` to `max_chars` characters, and marks the cut with an ellipsis.
pub(crate) fn clipped(mut text: String, max_chars: usize) -> String {
    if let Some((at, _)) = text.char_indices().nth(max_chars) {
        text.truncate(at);
        text.push('…');
    }
    text
}

/// Describes why a broker stopped.
pub(crate) fn show_halt(halt: &Halt) -> String {
    match halt {
        Halt::Stopped => "shut down on request".to_owned(),
        Halt::DiskFailed(why) => format!("stopped because its disk failed: {why}"),
        Halt::Corrupt(why) => format!("stopped because its data is corrupt: {why}"),
        Halt::Foreign(why) => format!("stopped because its data belongs to another broker or cluster: {why}"),
        Halt::Newer(why) => format!("stopped because its version is too old: {why}"),
    }
}

/// Hashes an event.
#[expect(clippy::too_many_lines, reason = "one arm for each event")]
pub(crate) fn event(digest: &mut Digest, event: &Event) {
    let mut hash = |numbers: &[u64]| numbers.iter().for_each(|number| digest.word(*number));
    match event {
        Event::Recovered { group, replica, term, vote, commit, applied, last } => {
            hash(&[1, group.0, replica.0, term.0, vote.0, commit.0, applied.0, last.0]);
        }
        Event::Appended { group, index, term, digest } => hash(&[2, group.0, index.0, term.0, *digest]),
        Event::Persisted { group, index, term } => hash(&[3, group.0, index.0, term.0]),
        Event::HardStatePersisted { group, term, vote } => hash(&[4, group.0, term.0, vote.0]),
        Event::Applied { group, index, term, digest, next_offset, log_start } => {
            hash(&[5, group.0, index.0, term.0, *digest, next_offset.0 as u64, log_start.0 as u64]);
        }
        Event::Judged { group, index, judged } => {
            let (kind, detail) = match judged.fate {
                BatchOutcome::Appended(at) => (0, at.0 as u64),
                BatchOutcome::Duplicate(at) => (1, at.0 as u64),
                BatchOutcome::Refused(error) => (2, error.code() as u16 as u64),
                BatchOutcome::NoBatch => (3, 0),
                BatchOutcome::ProducersExpired(idle_ms) => (4, idle_ms),
            };
            hash(&[18, group.0, index.0, judged.stamp.0 as u64, kind, detail]);
        }
        Event::Commanded { index, ruling, .. } => hash(&[21, index.0, *ruling as u64]),
        Event::Elected { group, term } => hash(&[6, group.0, term.0]),
        Event::Serving { group, term } => hash(&[7, group.0, term.0]),
        Event::Deposed { group, term } => hash(&[8, group.0, term.0]),
        Event::Configured { group, index, voters, outgoing } => {
            hash(&[9, group.0, index.0]);
            voters.iter().for_each(|(node, replica)| {
                digest.word(u64::from(node.0));
                digest.word(replica.0);
            });
            outgoing.iter().for_each(|replica| digest.word(replica.0));
        }
        Event::Checkpointed { group, applied } => hash(&[10, group.0, applied.0]),
        Event::Installing { group, index, term, repairs_files } => {
            hash(&[14, group.0, index.0, term.0, u64::from(*repairs_files)])
        }
        Event::Installed { group, index, term, digest, next_offset, log_start } => {
            hash(&[15, group.0, index.0, term.0, *digest, next_offset.0 as u64, log_start.0 as u64]);
        }
        Event::Healed { group, index, term, digest, next_offset, log_start } => {
            hash(&[16, group.0, index.0, term.0, *digest, next_offset.0 as u64, log_start.0 as u64]);
        }
        Event::Started => hash(&[11]),
        Event::Chartered { cluster, directory, replica, members, level } => {
            hash(&[20, u64::from(level.0)]);
            hash(&[14, replica.0]);
            digest.bytes(&cluster.0);
            digest.bytes(&directory.0);
            members.iter().for_each(|(node, directory, replica)| {
                digest.word(u64::from(node.0));
                digest.bytes(&directory.0);
                digest.word(replica.0);
            });
        }
        Event::Committing(_) => {}
        Event::Sometimes(name) if tidelog_broker::coverage::DEFENSIVE.contains(name) => {}
        Event::Sometimes(name) => {
            hash(&[12]);
            digest.bytes(name.as_bytes());
        }
        Event::Note(text) => {
            hash(&[13]);
            digest.bytes(text.as_bytes());
        }
        Event::MemberRemoved { .. }
        | Event::MembershipChanged(_)
        | Event::Placement(_)
        | Event::DeadLetterWarning { .. }
        | Event::Truncated { .. }
        | Event::DeliveryLimitReached { .. } => digest.bytes(format!("{event:?}").as_bytes()),
        Event::NoRoom { needed, starting } => hash(&[18, *needed, u64::from(*starting)]),
        Event::Audit(record) => hash(&[30, record.denied.into()]),
        Event::LevelRaised { level } => hash(&[19, u64::from(level.0)]),
        Event::Progress(text) => {
            hash(&[17]);
            digest.bytes(text.as_bytes());
        }
    }
}
