//! Format drills: what brokers wrote for one another and for their disks in a run is [garbled](crate::robustness::corrupt_messages) and read again.
//!
//! A reader may refuse anything that was changed. What it takes must be something that a broker could have written, and it takes nothing
//! that only a later version could know.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_core::controller::command::Command;
use tidelog_core::controller::image::Image;
use tidelog_core::disk::DiskOutput;
use tidelog_core::formation::{self, BootstrapRecord};
use tidelog_core::id::{ClusterId, FileId, FileIds, FileKind, Offset, ReplicaId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::log::{self, Done, Log, Manifest};
use tidelog_core::partition::producers::Producers;
use tidelog_core::peer::{Envelope, SnapshotBody};
use tidelog_core::raft::{Change, Conf};
use tidelog_core::rng::Rng;

use crate::machine::disk::Disk;
use crate::robustness::corrupt_messages::Message;

/// So many garbled copies are read of each format.
const COPIES: usize = 64;

/// Of each format so many samples are kept, each of another length.
const SAMPLES_MAX: usize = 16;

/// Before the header of an envelope stand its length, its version, and the length of the header.
const ENVELOPE_HEAD: usize = 10;

/// Where a format has its version; a change and an envelope have something there that a number is wrong for, too.
const VERSION: u32 = 1;

/// Where a state blob has its start, its end and its segments, and the path to the producers in it: the owner's state, its first part, its bytes.
const LOG_START: u32 = 2;
const NEXT_OFFSET: u32 = 3;
const SEGMENTS: u32 = 5;
const BASE: u32 = 1;
const OWNER: u32 = 7;
const PARTS: u32 = 6;
const PART: u32 = 3;
/// The kind of that part, if it is the producers.
const PRODUCERS: u64 = 2;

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
}

/// What brokers wrote, by format and length.
#[derive(Debug, Default)]
pub(crate) struct Samples(BTreeMap<Format, BTreeMap<usize, Bytes>>);

impl Samples {
    fn keep(&mut self, format: Format, bytes: &Bytes) {
        let kept = self.0.entry(format).or_default();
        if kept.len() < SAMPLES_MAX {
            kept.entry(bytes.len()).or_insert_with(|| bytes.clone());
        }
    }

    /// A broker sends an envelope, which is written so.
    pub(crate) fn add_envelope(&mut self, envelope: &Envelope, written: &[Bytes]) {
        if let ([head], true) = (written, envelope.messages.is_empty()) {
            self.keep(Format::Envelope, &head.slice(ENVELOPE_HEAD..));
        }
        envelope.commands.iter().for_each(|command| self.keep(Format::Command, command));
        let entries = envelope.messages.iter().flat_map(|message| &message.raft.entries);
        entries.filter(|entry| entry.kind != 0).for_each(|entry| self.keep(Format::Change, &entry.data));
        for copy in &envelope.copies {
            if let SnapshotBody::Offer(offer) = &copy.body {
                self.keep(Format::Conf, &offer.conf);
                self.keep(Format::Manifest, &offer.manifest);
            }
        }
    }

    /// Takes the state blobs of a disk on which no file is damaged, or being written.
    pub(crate) fn add_disk(&mut self, disk: &Disk) {
        for blob in disk.files().filter(|file| file.kind() == FileKind::State).filter_map(|file| disk.content(file)) {
            let Some(state) = Message::read(&blob) else { continue };
            // One that lost segments while it was made is whole only with the mark that says so.
            let first = state.message(SEGMENTS).map_or(state.number(NEXT_OFFSET), |segment| segment.number(BASE));
            if first <= state.number(LOG_START) {
                self.keep(Format::State, &blob);
            }
            let part = state.message(OWNER).and_then(|owner| owner.message(PARTS));
            if let Some(producers) = part.filter(|part| part.number(1) == PRODUCERS).and_then(|part| part.message(PART))
            {
                self.keep(Format::Producers, &producers.write());
            }
        }
    }

    /// Drills with all of them, and with the image of a broker. The error follows "broker N".
    pub(crate) fn check(mut self, image: &Image, rng: &mut Rng) -> Result<(), String> {
        self.keep(Format::Image, &image.encode());
        for (format, samples) in &self.0 {
            let wrong = |what: &str, bytes: &[u8]| format!("{what}, as {format:?}: {}", bytes.escape_ascii());
            let takes = |message: &Message| format.takes(message, image).map_err(|what| wrong(what, &message.write()));
            let samples: Vec<Message> = samples.values().filter_map(|bytes| Message::read(bytes)).collect();
            let Some(sample) = rng.pick(&samples) else { continue };
            if !takes(sample)? {
                return Err(wrong("does not read what a broker wrote", &sample.write()));
            }
            let versions = [0, 1_000].map(|version| sample.with(VERSION, version));
            for newer in versions.into_iter().chain([sample.with_unknown_field()]) {
                if newer != *sample && takes(&newer)? {
                    return Err(wrong("reads what it can not know", &newer.write()));
                }
            }
            let kin: Vec<&Message> = samples.iter().collect();
            // An image has more fields than all the others together.
            for _ in 0..if *format == Format::Image { 4 * COPIES } else { COPIES } {
                let mut garbled = rng.pick(&samples).expect("there is one").clone();
                garbled.garble(&kin, rng);
                takes(&garbled)?;
            }
        }
        Ok(())
    }
}

impl Format {
    /// Whether its reader takes the message. The error says what is wrong with what it took; so may a panic of one of the core's checks.
    fn takes(self, message: &Message, image: &Image) -> Result<bool, &'static str> {
        let (bytes, newest) = (message.write(), FeatureLevel::NEWEST);
        let holds = match self {
            Self::Image => Image::decode(bytes, newest).ok().map(|read| is_kept(&read)),
            Self::Command => Command::decode(bytes, newest).ok().map(|read| {
                let version = Message::read(&read.encode()).map(|again| again.number(VERSION));
                version == Some(message.number(VERSION)) && is_applied_once(read, image.clone())
            }),
            Self::Conf => Conf::decode(bytes).ok().map(|read| is_conf(&read)),
            Self::Change => Change::decode(bytes).ok().map(|read| is_change(&read)),
            Self::Manifest => Manifest::decode(bytes).ok().map(|read| is_manifest(&read)),
            Self::State => restore(message).inspect(Log::check).map(|log| log.first_readable() >= Offset(0)),
            Self::Producers => Producers::decode(bytes.clone()).ok().map(|read| read.encode().len() >= bytes.len()),
            Self::Envelope => unwrap(&bytes).map(|read| match &read.formation {
                Some(formation::Message::Formed { charter, .. }) => is_charter(charter),
                _ => true,
            }),
        };
        match holds {
            Some(false) => Err("believes what no broker could have written"),
            holds => Ok(holds.is_some()),
        }
    }
}

/// Whether an image is what a checkpoint would give back.
fn is_kept(image: &Image) -> bool {
    image.check();
    Image::decode(image.encode(), FeatureLevel::NEWEST).is_ok_and(|again| again.encode() == image.encode())
}

/// Whether a command leaves a good image, taken or rejected, and changes nothing more when it arrives again.
fn is_applied_once(command: Command, mut image: Image) -> bool {
    let before = image.digest();
    let _ = image.apply(image.applied().next(), command.clone());
    let once = image.clone();
    let _ = image.apply(image.applied().next(), command);
    let same =
        (image.topics(), image.brokers(), image.controllers()) == (once.topics(), once.brokers(), once.controllers());
    same && once.digest() != before && is_kept(&once)
}

/// Each replica has one place and one role; who votes in the outgoing half may have one in the incoming half, too (Raft thesis, 4.3).
fn is_conf(conf: &Conf) -> bool {
    let Conf { nodes, voters, learners, outgoing, learners_next, auto_leave, .. } = conf;
    let count = |ids: &[ReplicaId], id: &ReplicaId| ids.iter().filter(|other| *other == id).count();
    let role = |id: &ReplicaId| [voters, learners, outgoing, learners_next].map(|ids| count(ids, id));
    let placed = [voters, learners, outgoing, learners_next].into_iter().flatten().all(|id| conf.contains(*id));
    let roles =
        nodes.iter().all(|(_, id)| id.0 > 0 && matches!(role(id), [1, 0, 0 | 1, 0] | [0, 1, 0, 0] | [0, 0, 1, 0 | 1]));
    let ascend = nodes.is_sorted_by(|one, next| one.1 < next.1);
    placed && roles && ascend && !voters.is_empty() && (!auto_leave || !outgoing.is_empty())
}

fn is_change(change: &Change) -> bool {
    let named = [&change.promoted, &change.learning, &change.removed].into_iter().flatten().all(|id| id.0 > 0);
    named && Change::decode(change.encode()).as_ref() == Ok(change)
}

fn is_manifest(manifest: &Manifest) -> bool {
    let within = |offset| (Offset(0)..=manifest.next_offset).contains(&offset);
    manifest.state.kind() == FileKind::State && within(manifest.log_start) && within(manifest.removed_below)
}

/// No two members have a number, a disk or a replica id in common, and the founder is one of them.
fn is_charter(charter: &BootstrapRecord) -> bool {
    let members = &charter.members;
    let disks: BTreeSet<_> = members.iter().map(|seat| seat.directory).collect();
    let replicas: BTreeSet<_> = members.iter().map(|seat| seat.replica).filter(|replica| replica.0 > 0).collect();
    let ascend = [0].into_iter().chain(charter.voters().map(|node| node.0)).is_sorted_by(|one, next| one < next);
    let distinct = disks.len() == members.len() && replicas.len() == members.len();
    ascend && distinct && disks.contains(&charter.founder) && charter.cluster != ClusterId::ZERO
}

/// The log of a state blob, which a mark names with the right length and checksum.
fn restore(state: &Message) -> Option<Log> {
    let blob = state.write();
    let manifest = Manifest {
        state: FileId::new(FileKind::State, 1, 1),
        state_len: blob.len() as u64,
        state_crc: crc32c::crc32c(&blob),
        log_start: Offset(state.number(LOG_START) as i64),
        next_offset: Offset(state.number(NEXT_OFFSET) as i64),
        removed_below: Offset(0),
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

/// The envelope that has this header, and no payload.
fn unwrap(header: &[u8]) -> Option<Envelope> {
    let version = FeatureLevel::NEWEST.formats().envelope.to_be_bytes();
    let frame = [&version[..], &(header.len() as u32).to_be_bytes(), header].concat();
    Envelope::decode(frame.into(), FeatureLevel::NEWEST).ok()
}
