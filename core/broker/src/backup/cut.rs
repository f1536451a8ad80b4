//! The cut: pins every Raft group as it was at one instant.
//!
//! 1. Each broker holds new proposals, and pins the partitions that it leads.
//! 2. After all pins, one broker commits an entry to the controller's log, and pins its image.
//! 3. Each broker then reports the term and the commit index of its partitions, and confirms its terms with read
//!    barriers.
//!
//! If those equal the pins, no partition has changed from before the controller's entry until after it. The instant is
//! the commit of the last entry in the image. Safety comes from this comparison; the hold only makes it succeed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use prost::Message as _;

use super::Error;
use super::contents::decode_image;
use super::format::BackupId;
use super::host::{Done, Failure, Io, Op, Reads};
use super::missing::{AllMissing, Missing};
use crate::backup_protocol::{Ending, Pin, PinnedRange, READ_BYTES_MAX, Request, Response, Step};
use crate::controller::image::Image;
use crate::id::{FileId, NodeId, RaftGroupId};
use crate::log::{Manifest, PortableLog};
use crate::time::{Duration, Timestamp};

/// How long a step waits for a broker. Its partitions are then missing from the cut.
const RESPONSE_MAX: Duration = Duration::from_secs(4);
/// The same while other brokers hold their writes.
const HOLD_RESPONSE_MAX: Duration = Duration::from_millis(1_500);

/// One attempt of a run to pin and read the cluster.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) run: BackupId,
    pub(super) number: u32,
    /// The brokers that may have pins. The first one pins the image, and adds the run to its audit log.
    pub(super) brokers: Vec<NodeId>,
    pub(super) ending: Ending,
}

/// A consistent cut.
pub(super) struct Cut {
    pub(super) time: Timestamp,
    pub(super) image: Box<Image>,
    /// The controller and each partition, with the broker that has pinned it.
    pub(super) pins: BTreeMap<RaftGroupId, (NodeId, Pin)>,
    /// The partitions of the image that have no pin.
    pub(super) missing: AllMissing,
    /// The time that the image took to read.
    pub(super) reading: Duration,
}

/// Decodes the response of a broker.
pub(super) fn response(node: Option<NodeId>, done: Done) -> Result<Response, Error> {
    let subject = || node.map_or("the cluster".to_owned(), |node| format!("broker {node}"));
    let bytes = match done {
        Ok(output) => output.bytes,
        Err(Failure::Failed(reason)) => return Err(Error::changed(format!("{}: {reason}", subject()))),
        Err(failure) => return Err(failure.into()),
    };
    let response = Response::decode(bytes).ok().filter(|response| !response.cluster.is_empty()).ok_or_else(|| {
        Error::Refused(format!("{} cannot be backed up: all brokers must run tidelog 0.5.0 or later", subject()))
    })?;
    if !response.refusal.is_empty() {
        let pause = Duration::from_millis(response.retry_after_ms);
        return Err(Error::Changed(format!("{}: {}", subject(), response.refusal), pause));
    }
    Ok(response)
}

pub(super) fn log_manifest(pin: &Pin) -> Result<Manifest, Error> {
    Manifest::decode(pin.manifest.clone()).map_err(|error| Error::Refused(format!("{error}: use a newer version")))
}

impl Attempt {
    pub(super) fn request(&self, node: Option<NodeId>, step: Step, range: Option<PinnedRange>) -> Op {
        let request = Request {
            run: self.run.0,
            attempt: self.number,
            step: step.into(),
            range,
            stored: None,
            ending: self.ending.into(),
            must_log: step == Step::Release && node == self.brokers.first().copied(),
        };
        let message = request.encode_to_vec().into();
        match node {
            Some(node) if step == Step::Read => Op::BrokerRead(node, message),
            _ => Op::Broker(node, message),
        }
    }

    /// Returns the requests for the bytes of a pinned file from `positions`, in pieces of at most `piece` bytes.
    pub(super) fn reads(
        &self,
        (node, pin): &(NodeId, Pin),
        file: FileId,
        positions: std::ops::Range<u64>,
        piece: u32,
    ) -> impl Iterator<Item = Op> + use<'_> {
        let node = *node;
        let group = pin.group;
        let index = pin.index;
        positions.clone().step_by(piece as usize).map(move |at| {
            let len = (positions.end - at).min(piece.into()) as u32;
            self.request(Some(node), Step::Read, Some(PinnedRange { group, index, file: file.raw(), at, len }))
        })
    }

    /// Finds the running brokers. Returns the name of a partition without a leader, if there is one.
    pub(super) async fn describe(&mut self, io: &mut Io<'_>) -> Result<Option<String>, Error> {
        let described = response(None, io.run(self.request(None, Step::Describe, None)).await)?;
        let first = self.brokers.first().copied();
        self.brokers = described.brokers.into_iter().map(NodeId).collect();
        // Each broker that has pinned the image would log the run if it is killed, so the same one stays first.
        if let Some(position) = self.brokers.iter().position(|node| Some(*node) == first) {
            self.brokers.swap(0, position);
        }
        Ok(described.leaderless)
    }

    /// Sends a step to all brokers at once, and returns each one's pins.
    pub(super) async fn broadcast(&self, io: &mut Io<'_>, step: Step) -> Vec<(NodeId, Result<Vec<Pin>, Error>)> {
        let deadline = io.now() + if step == Step::Hold { HOLD_RESPONSE_MAX } else { RESPONSE_MAX };
        let tickets: Vec<u64> = self.brokers.iter().map(|it| io.start(self.request(Some(*it), step, None))).collect();
        let mut results = Vec::new();
        for (&node, ticket) in self.brokers.iter().zip(tickets) {
            results.push((node, response(Some(node), io.wait_until(ticket, Some(deadline)).await).map(|it| it.pins)));
        }
        results
    }

    /// Releases the pins, and reports the ending. If the broker that must log it does not respond, another one does.
    pub(super) async fn release(&mut self, io: &mut Io<'_>, ending: Ending) {
        self.ending = ending;
        while !self.brokers.is_empty() {
            let results = self.broadcast(io, Step::Release).await;
            if results[0].1.is_ok() {
                return;
            }
            self.brokers.clear();
            for (node, result) in results {
                if result.is_ok() {
                    self.brokers.push(node);
                }
            }
        }
        let ticket = io.start(self.request(None, Step::Release, None));
        _ = io.wait_until(ticket, Some(io.now() + RESPONSE_MAX)).await;
    }

    /// Makes the cut.
    pub(super) async fn cut(&mut self, io: &mut Io<'_>) -> Result<Cut, Error> {
        // A broker that fails matters only if it leads a partition. Its error then explains the missing pin.
        let mut excuse = None;
        for (node, result) in self.broadcast(io, Step::Prepare).await {
            match result {
                Ok(_) => {}
                Err(error @ Error::Changed(..)) => {
                    self.brokers.retain(|other| *other != node);
                    excuse = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        let Some(&first) = self.brokers.first() else {
            return Err(excuse.unwrap_or_else(|| Error::changed("no broker is running".to_owned())));
        };
        io.renewals = self.brokers.iter().map(|node| self.request(Some(*node), Step::Renew, None)).collect();

        let held = self.broadcast(io, Step::Hold).await;
        let time = io.host.now().wall;
        let refusal = held.iter().filter_map(|(_, result)| result.clone().err()).max_by_key(|error| match error {
            Error::Changed(_, pause) => *pause,
            _ => Duration(u64::MAX),
        });
        let image_pins = match refusal {
            Some(error) => Err(error),
            None => {
                let ticket = io.start(self.request(Some(first), Step::PinImage, None));
                response(Some(first), io.wait_until(ticket, Some(io.now() + HOLD_RESPONSE_MAX)).await)
            }
        };
        // This also ends the holds of a cut that has failed.
        let confirmed = self.broadcast(io, Step::Confirm).await;
        let controller = (first, image_pins?.pins.pop().unwrap_or_default());
        let started = io.now();
        let image = self.read_image(io, &controller).await?;
        let reading = io.now().since(started);

        let led = held.iter().flat_map(|(_, pins)| pins.iter().flatten()).map(|pin| RaftGroupId(pin.group)).collect();
        let mut pins = unchanged(held, confirmed, &mut excuse);
        // A leader of replicas that a forced recovery has replaced can still confirm its term among them.
        pins.retain(|group, (_, pin)| {
            image.partition_of(*group).is_some() && image.last_recovery(*group).is_none_or(|it| it.term.0 <= pin.term)
        });
        let missing = find_missing(&image, &pins, &led, excuse.as_ref());
        pins.insert(RaftGroupId::CONTROLLER, controller);
        Ok(Cut { time, image, pins, missing, reading })
    }

    async fn read_image(&self, io: &mut Io<'_>, pin: &(NodeId, Pin)) -> Result<Box<Image>, Error> {
        let manifest = log_manifest(&pin.1)?;
        let mut reads = Reads::new(self.reads(pin, manifest.state, 0..manifest.state_len, READ_BYTES_MAX));
        let mut blob = BytesMut::new();
        for _ in 0..manifest.state_len.div_ceil(READ_BYTES_MAX.into()) {
            blob.extend_from_slice(&response(Some(pin.0), reads.next(io).await)?.bytes);
        }
        decode_image(decode_pinned(blob.freeze(), &manifest)?.state())
    }
}

/// Decodes a state blob that a broker has sent.
pub(super) fn decode_pinned(blob: Bytes, manifest: &Manifest) -> Result<PortableLog, Error> {
    if crc32c::crc32c(&blob) != manifest.state_crc {
        return Err(Error::changed("the state of a partition was damaged on its way".to_owned()));
    }
    PortableLog::decode(blob, manifest).map_err(|why| Error::Refused(format!("{why}: use the brokers' version")))
}

/// Returns the partitions without a confirmed pin. Those in `led` had one during the hold.
fn find_missing(
    image: &Image,
    pins: &BTreeMap<RaftGroupId, (NodeId, Pin)>,
    led: &BTreeSet<RaftGroupId>,
    excuse: Option<&Error>,
) -> AllMissing {
    let excuse = excuse.map_or(String::new(), |error| format!(": {error}"));
    let mut all = AllMissing::new();
    for partition in image.topics_by_name().flat_map(|topic| &topic.partitions) {
        let group = partition.group;
        if pins.contains_key(&group) {
            continue;
        }
        let problem = if led.contains(&group) { "it has changed during the cut" } else { "it has no working leader" };
        if let Some(missing) = Missing::new(image, group, None, &format!("{problem}{excuse}")) {
            all.insert(missing.key(), missing);
        }
    }
    all
}

/// Returns the pins that their brokers have confirmed. Of two leaders, the one with the later term counts.
fn unchanged(
    held: Vec<(NodeId, Result<Vec<Pin>, Error>)>,
    confirmed: Vec<(NodeId, Result<Vec<Pin>, Error>)>,
    excuse: &mut Option<Error>,
) -> BTreeMap<RaftGroupId, (NodeId, Pin)> {
    let mut pins: BTreeMap<RaftGroupId, (NodeId, Pin)> = BTreeMap::new();
    for ((node, held), (_, confirmed)) in held.into_iter().zip(confirmed) {
        let confirmed = confirmed.inspect_err(|error| *excuse = Some(error.clone())).unwrap_or_default();
        let positions: BTreeMap<u64, (u64, u64)> = confirmed.iter().map(|it| (it.group, (it.term, it.index))).collect();
        for pin in held.unwrap_or_default() {
            let group = RaftGroupId(pin.group);
            let is_latest = pins.get(&group).is_none_or(|(_, other)| other.term < pin.term);
            if is_latest && positions.get(&pin.group) == Some(&(pin.term, pin.index)) {
                pins.insert(group, (node, pin));
            }
        }
    }
    pins
}
