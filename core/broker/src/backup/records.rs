//! Reads the records of one topic of a backup that a `read_committed` consumer of the restored cluster would get.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use bytes::BytesMut;

use super::Error;
use super::contents::{Backup, decode_machine, describe, reads_of};
use super::format::{File, Kind};
use super::host::{Host, Io};
use crate::controller::command::TopicKind;
use crate::coordinator::transactions::metadata::State;
use crate::id::{FileKind, Offset, ProducerId, RaftGroupId};
use crate::kafka::batch::{Check, Damage, Header, StoredView, views};
use crate::log::{AbortedTxn, IndexFile, PortableLog};
use crate::partition::producers::Producers;
use crate::remote_segments::restore::{Cause, Committed, Loss};
use crate::remote_segments::summary::Summary;

/// Receives the batches and the losses of a partition, in the order of their offsets.
type Emit<'a> = &'a mut dyn FnMut(Result<Committed, Loss>) -> ControlFlow<()>;

/// Reads the partitions of a backup.
#[derive(Clone, Debug)]
pub struct TopicReader {
    /// The transactions whose commit was decided at the cut, although a partition may lack the marker.
    committing: BTreeSet<(RaftGroupId, ProducerId)>,
}

/// Decides which batches of a partition are committed.
struct Outcomes<'a> {
    reader: &'a TopicReader,
    group: RaftGroupId,
    producers: Option<&'a Producers>,
    /// The offset of each abort marker, by the producer and the first offset of its transaction.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
}

impl Outcomes<'_> {
    fn is_committed(&self, batch: &StoredView) -> bool {
        let (Some(producer), true) = (batch.producer_id(), batch.header().is_transactional()) else {
            return !batch.header().is_control();
        };
        let latest = self.aborted.range((producer, Offset(i64::MIN))..=(producer, batch.last_offset())).next_back();
        let is_aborted = latest.is_some_and(|(_, marker)| *marker > batch.base_offset());
        let open_from = self.producers.and_then(|it| it.transaction(producer)?.1.first_offset());
        let is_open = open_from.is_some_and(|first| first <= batch.last_offset());
        let is_decided = !is_open || self.reader.committing.contains(&(self.group, producer));
        !batch.header().is_control() && !is_aborted && is_decided
    }
}

impl TopicReader {
    /// Reads the state of the transaction coordinators.
    ///
    /// # Errors
    /// If that state is damaged, or the store fails.
    pub async fn open(host: &mut dyn Host, backup: &Backup) -> Result<Self, Error> {
        let io = &mut Io::new(host);
        let topics = backup.image.topics().values().filter(|topic| topic.kind == TopicKind::Transactions);
        let groups = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.group);
        let mut reads = backup.state_reads(groups.clone());
        let mut committing = BTreeSet::new();
        for group in groups {
            let machine = decode_machine(group, backup.next_log(io, &mut reads, group).await?.state())?;
            for (_, transaction) in machine.transactions().into_iter().flat_map(|table| table.iter()) {
                if transaction.metadata.state == State::PrepareCommit {
                    committing.extend(transaction.partitions.keys().map(|it| (*it, transaction.metadata.owner().id)));
                }
            }
        }
        Ok(Self { committing })
    }

    /// Emits the committed records of a partition. A damaged segment is a loss from the damage to its end.
    ///
    /// # Errors
    /// If the partition's state or its aborted transactions are damaged, or the store fails.
    pub async fn read(
        &self,
        host: &mut dyn Host,
        backup: &Backup,
        group: RaftGroupId,
        emit: Emit<'_>,
    ) -> Result<(), Error> {
        let io = &mut Io::new(host);
        let mut log = backup.log(io, group).await?;
        let machine = decode_machine(group, log.state())?;
        let aborted = aborted(io, backup, group, &log).await?;
        let aborted = aborted.iter().map(|it| ((it.producer, it.first_offset), it.marker_offset)).collect();
        let outcomes = Outcomes { reader: self, group, producers: machine.producers(), aborted };
        let remote = log.remote_segments().map(|(_, it)| (it.end, backup.remote_file(group, Kind::RemoteSegment, &it)));
        let local = log.files().filter(|file| file.id.kind() == FileKind::Segment);
        let mut offsets = log.offsets();
        for (end, file) in remote.chain(local.map(|it| (it.offsets.end, backup.local_file(group, &it)))) {
            let result = match file {
                Ok(file) => read_segment(io, backup, file, &outcomes, &mut offsets, emit).await,
                Err(error) => Err(error),
            };
            io.forget_reads();
            let flow = match result {
                Err(Error::Damaged(text)) => {
                    emit(Err(Loss { offsets: offsets.start..end, cause: Cause::Backup(text) }))
                }
                result => result?,
            };
            if flow.is_break() {
                break;
            }
            offsets.start = offsets.start.max(end);
        }
        Ok(())
    }
}

/// Returns every aborted transaction of a log.
async fn aborted(
    io: &mut Io<'_>,
    backup: &Backup,
    group: RaftGroupId,
    log: &PortableLog,
) -> Result<Vec<AbortedTxn>, Error> {
    let summaries =
        log.remote_segments().map(|(_, it)| (Some(it), backup.remote_file(group, Kind::RemoteSummary, &it)));
    let indexes = log.files().filter(|file| file.has_aborts && file.id.kind() == FileKind::SegmentIndex);
    let files = summaries.chain(indexes.map(|it| (None, backup.local_file(group, &it))));
    let files = files.map(|(segment, file)| Ok((segment, file?))).collect::<Result<Vec<_>, Error>>()?;
    let mut reads = reads_of(files.iter().map(|(_, file)| *file));
    let mut aborted = log.active_aborts().to_vec();
    for (segment, file) in &files {
        let bytes = backup.whole(io, &mut reads, file).await?;
        let index = match segment {
            Some(segment) => Summary::decode(bytes, segment.summary_hash).map(|summary| summary.index).ok(),
            None => IndexFile::parse(bytes).ok(),
        };
        let invalid = || Error::Damaged(format!("{} is invalid", describe(&backup.image, file)));
        aborted.extend(index.ok_or_else(invalid)?.aborted);
    }
    Ok(aborted)
}

/// Emits the records of a segment that lie in `offsets`, and removes them from it.
async fn read_segment(
    io: &mut Io<'_>,
    backup: &Backup,
    file: &File,
    outcomes: &Outcomes<'_>,
    offsets: &mut Range<Offset>,
    emit: Emit<'_>,
) -> Result<ControlFlow<()>, Error> {
    let invalid = |damage: Damage| Error::Damaged(format!("{}: {damage}", describe(&backup.image, file)));
    let mut reads = reads_of([file].into_iter());
    let mut buffer = BytesMut::new();
    for extent in &file.extents {
        buffer.extend_from_slice(&backup.extent(io, &mut reads, file, extent).await?);
        loop {
            let len = match Header::read(&buffer).map(|header| header.total_bytes()) {
                Ok(len) if len <= buffer.len() => len,
                Ok(_) | Err(Damage::Short) => break,
                Err(damage) => return Err(invalid(damage)),
            };
            for batch in views(buffer.split_to(len).freeze(), Check::Crc) {
                let batch = batch.map_err(invalid)?;
                let mut records =
                    if outcomes.is_committed(&batch) { batch.records() } else { Ok(Vec::new()) }.map_err(invalid)?;
                records.retain(|record| offsets.contains(&record.offset));
                offsets.start = offsets.start.max(Offset(batch.last_offset().0.saturating_add(1)));
                let compression = batch.header().compression;
                if !records.is_empty() && emit(Ok(Committed { compression, records })).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
    }
    if buffer.is_empty() { Ok(ControlFlow::Continue(())) } else { Err(invalid(Damage::Short)) }
}
