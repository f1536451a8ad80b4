//! Fuzzes the decoders of peer messages and stored data with [mutated](crate::robustness::corrupt_messages) samples
//! from the run.
//!
//! A decoder may reject any mutated input. Any value that it accepts must be one that a broker could have written. It
//! must reject unknown versions and unknown fields.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_broker::broker::Inspection;
use tidelog_broker::controller::command::Command;
use tidelog_broker::controller::image::Image;
use tidelog_broker::disk::DiskOutput;
use tidelog_broker::formation::{self, BootstrapRecord};
use tidelog_broker::log::{self, Done, Log, Manifest};
use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::object_store::names::{Folder, ObjectHash};
use tidelog_broker::partition::producers::Producers;
use tidelog_broker::peer_protocol::{Envelope, EnvelopeFormat, SnapshotBody};
use tidelog_broker::raft::{Change, Conf};
use tidelog_broker::remote_segments::summary::Summary;
use tidelog_protocol::id::{ClusterId, FileId, FileIds, FileKind, Offset, ReplicaId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::TestFailure;
use crate::machine::disk::Disk;
use crate::robustness::corrupt_messages::Message;

/// The number of mutated inputs per format.
const MUTATIONS: usize = 64;

/// The maximum number of samples per format. Each has a different length.
const SAMPLES_MAX: usize = 16;

/// The bytes before an envelope's header: the frame length, the version and the header length.
const ENVELOPE_HEAD: usize = 10;

/// The tag of a format's version field. Configuration changes and envelopes have another field there, for which the
/// test values are also invalid.
const VERSION: u32 = 1;

/// Field tags of a state blob: its log start offset, next offset and segments, and the path to its producer state
/// (`OWNER`, the first of `PARTS`, then `PART`).
const LOG_START: u32 = 2;
const NEXT_OFFSET: u32 = 3;
const SEGMENTS: u32 = 5;
const BASE: u32 = 1;
const OWNER: u32 = 7;
const PARTS: u32 = 6;
const PART: u32 = 3;
/// The kind of the part that holds producer state.
const PRODUCERS: u64 = 2;
/// The tag of a state blob's list of remote segments, and that of the local start within it.
const REMOTE: u32 = 11;
const LOCAL_START: u32 = 3;
/// The kind of the Raft entries that change such a list.
const TIER_ENTRY: u64 = 12;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Format {
    Image,
    Command,
    Conf,
    Change,
    Manifest,
    State,
    Producers,
    Envelope,
    TierEntry,
    Summary,
}

/// Data that brokers wrote during the run, by format and length.
#[derive(Debug, Default)]
pub(crate) struct Samples(BTreeMap<Format, BTreeMap<usize, Bytes>>);

impl Samples {
    fn keep(&mut self, format: Format, bytes: &Bytes) {
        let kept = self.0.entry(format).or_default();
        if kept.len() < SAMPLES_MAX {
            kept.entry(bytes.len()).or_insert_with(|| bytes.clone());
        }
    }

    /// Collects samples from an envelope that a broker sends. `written` is its encoding.
    pub(crate) fn add_envelope(&mut self, envelope: &Envelope, written: &[Bytes]) {
        if let ([head], true) = (written, envelope.messages.is_empty()) {
            // The complement of the length precedes the header, and the CRC follows it.
            let word = if envelope.format.has_checksum() { 4 } else { 0 };
            self.keep(Format::Envelope, &head.slice(ENVELOPE_HEAD + word..head.len() - word));
        }
        envelope.commands.iter().for_each(|command| self.keep(Format::Command, command));
        let entries = envelope.messages.iter().flat_map(|message| &message.raft.entries);
        for entry in entries {
            if entry.kind != 0 {
                self.keep(Format::Change, &entry.data);
            } else if entry.data.is_empty()
                && Message::read(&entry.context).is_some_and(|it| it.number(1) == TIER_ENTRY)
            {
                self.keep(Format::TierEntry, &entry.context);
            }
        }
        for copy in &envelope.copies {
            if let SnapshotBody::Offer(offer) = &copy.body {
                self.keep(Format::Conf, &offer.conf);
                self.keep(Format::Manifest, &offer.manifest);
            }
        }
    }

    /// Collects the summary that a broker uploads, if that is what the command does.
    pub(crate) fn add_store_command(&mut self, command: &StoreCommand) {
        if let StoreCommand::Put { name, bytes } = command
            && name.ends_with(".summary")
        {
            self.keep(Format::Summary, bytes);
        }
    }

    /// Collects the state blobs of a disk. No file on it may be damaged or have a write in flight.
    pub(crate) fn add_disk(&mut self, disk: &Disk) {
        for blob in disk.files().filter(|file| file.kind() == FileKind::State).filter_map(|file| disk.content(file)) {
            let Some(state) = Message::read(&blob) else { continue };
            // A blob whose segments were removed while it was being written is valid only together with its checkpoint
            // record.
            let first = state.message(SEGMENTS).map_or(state.number(NEXT_OFFSET), |segment| segment.number(BASE));
            if first <= state.number(LOG_START).max(local_start(&state)) {
                self.keep(Format::State, &blob);
            }
            let part = state.message(OWNER).and_then(|owner| owner.message(PARTS));
            if let Some(producers) = part.filter(|part| part.number(1) == PRODUCERS).and_then(|part| part.message(PART))
            {
                self.keep(Format::Producers, &producers.write());
            }
        }
    }

    /// Fuzzes the decoders with all samples and with a broker's metadata image.
    pub(crate) fn check(mut self, image: &Image, rng: &mut Rng) -> Result<(), TestFailure> {
        self.keep(Format::Image, &image.encode());
        for (format, samples) in &self.0 {
            let error = |problem: &str, bytes: &[u8]| {
                TestFailure::new(
                    format!("decodes {} in the format {format:?}", bytes.escape_ascii()),
                    "it accepts exactly what a broker can write",
                    problem,
                )
            };
            let accepts =
                |message: &Message| format.accepts(message, image).map_err(|problem| error(problem, &message.write()));
            let samples: Vec<Message> = samples.values().filter_map(|bytes| Message::read(bytes)).collect();
            let Some(sample) = rng.pick(&samples) else { continue };
            if !accepts(sample)? {
                return Err(error("rejects data that a broker wrote", &sample.write()));
            }
            let versions = [0, 1_000].map(|version| sample.with(VERSION, version));
            for newer in versions.into_iter().chain([sample.with_unknown_field()]) {
                if newer != *sample && accepts(&newer)? {
                    return Err(error("accepts an unknown version or field", &newer.write()));
                }
            }
            let similar: Vec<&Message> = samples.iter().collect();
            // An image has more fields than all other formats together.
            for _ in 0..if *format == Format::Image { 4 * MUTATIONS } else { MUTATIONS } {
                let mut mutated = rng.pick(&samples).expect("samples is not empty").clone();
                mutated.mutate(&similar, rng);
                accepts(&mutated)?;
            }
        }
        Ok(())
    }
}

impl Format {
    /// Returns whether this format's decoder accepts the message, or an error if it accepts an invalid value. An
    /// invalid value can also make one of the core's invariant checks panic.
    fn accepts(self, message: &Message, image: &Image) -> Result<bool, &'static str> {
        let (bytes, newest) = (message.write(), FeatureLevel::NEWEST);
        let valid = match self {
            Self::Image => Image::decode(bytes, newest).ok().map(|read| survives_round_trip(&read)),
            Self::Command => Command::decode(bytes, newest).ok().map(|read| {
                let version = Message::read(&read.encode()).map(|again| again.number(VERSION));
                version == Some(message.number(VERSION)) && is_applied_once(read, image.clone())
            }),
            Self::Conf => Conf::decode(bytes).ok().map(|read| is_valid_conf(&read)),
            Self::Change => Change::decode(bytes).ok().map(|read| is_valid_change(&read)),
            Self::Manifest => Manifest::decode(bytes).ok().map(|read| is_valid_manifest(&read)),
            Self::State => restore(message).inspect(Log::check).map(|log| log.first_readable() >= Offset(0)),
            Self::Producers => Producers::decode(bytes.clone()).ok().map(|read| read.encode().len() >= bytes.len()),
            Self::TierEntry => Inspection::reencode_entry_head(&bytes)
                .map(|again| Inspection::reencode_entry_head(&again) == Some(again)),
            Self::Summary => {
                Summary::decode(bytes.clone(), ObjectHash::of(&bytes)).ok().map(|read| is_valid_summary(&read))
            }
            Self::Envelope => decode_header(&bytes).map(|read| match &read.formation {
                Some(formation::Message::Formed { charter, .. }) => is_valid_bootstrap_record(charter),
                _ => true,
            }),
        };
        match valid {
            Some(false) => Err("accepts a value that no broker could have written"),
            valid => Ok(valid.is_some()),
        }
    }
}

/// Whether an image is unchanged by encoding and decoding, as in a checkpoint.
fn survives_round_trip(image: &Image) -> bool {
    image.check();
    Image::decode(image.encode(), FeatureLevel::NEWEST).is_ok_and(|again| again.encode() == image.encode())
}

/// Whether a command leaves a valid image, be it accepted or rejected, and has no further effect when applied again.
fn is_applied_once(command: Command, mut image: Image) -> bool {
    let before = image.digest();
    let _ = image.apply(image.applied().next(), command.clone());
    let once = image.clone();
    let _ = image.apply(image.applied().next(), command);
    let same =
        (image.topics(), image.brokers(), image.controllers()) == (once.topics(), once.brokers(), once.controllers());
    same && once.digest() != before && survives_round_trip(&once)
}

/// Whether each replica has one node and one role. A voter of the outgoing configuration may also have a role in the
/// incoming one (Raft thesis, section 4.3).
fn is_valid_conf(conf: &Conf) -> bool {
    let Conf { nodes, voters, learners, outgoing, learners_next, auto_leave, .. } = conf;
    let count = |ids: &[ReplicaId], id: &ReplicaId| ids.iter().filter(|other| *other == id).count();
    let role = |id: &ReplicaId| [voters, learners, outgoing, learners_next].map(|ids| count(ids, id));
    let placed = [voters, learners, outgoing, learners_next].into_iter().flatten().all(|id| conf.contains(*id));
    let roles =
        nodes.iter().all(|(_, id)| id.0 > 0 && matches!(role(id), [1, 0, 0 | 1, 0] | [0, 1, 0, 0] | [0, 0, 1, 0 | 1]));
    let ascend = nodes.is_sorted_by(|one, next| one.1 < next.1);
    placed && roles && ascend && !voters.is_empty() && (!auto_leave || !outgoing.is_empty())
}

fn is_valid_change(change: &Change) -> bool {
    let named = [&change.promoted, &change.learning, &change.removed].into_iter().flatten().all(|id| id.0 > 0);
    named && Change::decode(change.encode()).as_ref() == Ok(change)
}

fn is_valid_summary(summary: &Summary) -> bool {
    let folder = Folder { offset: summary.offsets.end, recoveries: 0 };
    let mut sizes = summary.chunks(folder).map(|(_, bytes)| bytes).peekable();
    let has_bytes = sizes.peek().is_some() && sizes.all(|bytes| bytes > 0);
    has_bytes && Offset(0) <= summary.offsets.start && !summary.offsets.is_empty() && summary.partitions > 0
}

fn is_valid_manifest(manifest: &Manifest) -> bool {
    let within = |offset| (Offset(0)..=manifest.next_offset).contains(&offset);
    manifest.state.kind() == FileKind::State && within(manifest.log_start) && within(manifest.removed_below)
}

/// Whether the members have distinct node ids, directory ids and replica ids, and one of them created the record.
fn is_valid_bootstrap_record(charter: &BootstrapRecord) -> bool {
    let members = &charter.members;
    let disks: BTreeSet<_> = members.iter().map(|voter| voter.directory).collect();
    let replicas: BTreeSet<_> = members.iter().map(|voter| voter.replica).filter(|replica| replica.0 > 0).collect();
    let ascend = charter.voters().is_sorted_by(|one, next| one < next);
    let distinct = disks.len() == members.len() && replicas.len() == members.len();
    ascend && distinct && disks.contains(&charter.founder) && charter.cluster != ClusterId::ZERO
}

/// Returns the offset below which the log of a state blob has only remote segments.
fn local_start(state: &Message) -> u64 {
    state.message(REMOTE).map_or(0, |remote| remote.number(LOCAL_START))
}

/// Restores a log from a state blob, using a manifest with the correct length and checksum.
fn restore(state: &Message) -> Option<Log> {
    let blob = state.write();
    let manifest = Manifest {
        state: FileId::new(FileKind::State, 1, 1),
        state_len: blob.len() as u64,
        state_crc: crc32c::crc32c(&blob),
        log_start: Offset(state.number(LOG_START) as i64),
        next_offset: Offset(state.number(NEXT_OFFSET) as i64),
        removed_below: Offset(local_start(state) as i64),
    };
    let settings = log::Settings {
        segment_bytes: 1,
        index_interval_bytes: 1,
        allocate_first: 1,
        allocate_step: 1,
        write_threshold: 1,
        compaction_keys: 1,
        compaction_bytes: 1,
    };
    let (mut log, mut reads) = (Log::restore(settings, Manifest::decode(manifest.encode()).ok()?), Vec::new());
    log.commands(&mut FileIds::new(2), &mut reads);
    let (read, _) = reads.pop()?;
    matches!(log.done(read, Ok(DiskOutput::Read(blob)))[..], [Done::Restored { .. }]).then_some(log)
}

/// Decodes an envelope with this header and no payload.
fn decode_header(header: &[u8]) -> Option<Envelope> {
    let version = (EnvelopeFormat::default() as u16).to_be_bytes();
    let length = header.len() as u32;
    let mut frame = [&version[..], &length.to_be_bytes(), &(!(length + 14)).to_be_bytes(), header].concat();
    frame.extend(crc32c::crc32c(&frame).to_be_bytes());
    Envelope::decode(frame.into(), FeatureLevel::NEWEST).ok()
}
