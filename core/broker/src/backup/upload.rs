//! Writes the remote segments of a backup to the object store of the restored cluster, under its id.
//!
//! A summary follows its chunks, and the store's marker follows all summaries. Each of them therefore shows that the
//! objects before it are durable, but not that it is durable itself: a folder also lists a file whose sync has failed.

use std::collections::{BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};

use super::batches::Batches;
use super::contents::{Backup, describe, remote_prefix};
use super::extents::{BadExtents, ExtentReader};
use super::format::{File, Kind};
use super::host::{Io, Op, Progress, Reads};
use super::{Error, remote_summary};
use crate::controller::image::Image;
use crate::id::RaftGroupId;
use crate::log::{PortableLog, RemoteSegment};
use crate::object_store::names::{Object, ObjectHash};
use crate::object_store::{StoreCommand, names};
use crate::remote_segments::summary::Summary;

/// The most summaries that wait for their chunks.
const SUMMARIES_MAX: usize = 16;

/// A remote segment, and its files in the backup.
struct Remote<'a> {
    /// The start of its objects' names.
    prefix: String,
    segment: RemoteSegment,
    /// The summary of the segment before it.
    previous: Option<Object>,
    summary: &'a File,
    batches: &'a File,
}

impl Remote<'_> {
    fn summary_name(&self) -> String {
        self.segment.summary().under(&self.prefix)
    }
}

pub(super) struct Uploader<'a> {
    backup: &'a Backup,
    /// The metadata of the restored cluster.
    image: &'a Image,
    existing: BTreeSet<String>,
    summaries: Vec<Op>,
    done: u64,
    total: u64,
}

fn put(name: String, bytes: Bytes) -> Op {
    Op::Remote(StoreCommand::Put { name, bytes })
}

impl<'a> Uploader<'a> {
    /// Lists the objects that the restored cluster has.
    pub(super) async fn open(io: &mut Io<'_>, backup: &'a Backup, image: &'a Image) -> Result<Self, Error> {
        let prefix = format!("{}/", image.cluster());
        let existing = io.list(Op::Remote, &prefix).await?.iter().map(|(name, _)| format!("{prefix}{name}")).collect();
        let total = backup.files.values().filter(|file| file.kind() == Kind::RemoteSegment).map(File::len).sum();
        Ok(Self { backup, image, existing, summaries: Vec::new(), done: 0, total })
    }

    fn marker(&self) -> Option<String> {
        Some(names::marker(self.image.cluster(), self.image.tiering().marker()?))
    }

    /// Returns whether the store has its marker, so that brokers may be using it.
    pub(super) fn is_complete(&self) -> bool {
        self.marker().is_some_and(|marker| self.existing.contains(&marker))
    }

    /// Writes the remote segments of a partition, except for those with a bad extent.
    pub(super) async fn upload(
        &mut self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        group: RaftGroupId,
        log: &PortableLog,
    ) -> Result<(), Error> {
        let backup = self.backup;
        let mut existing = Vec::new();
        let mut lacking = Vec::new();
        let mut previous = None;
        for (generation, segment) in log.remote_segments() {
            let prefix = remote_prefix(self.image, self.image.cluster(), group, generation);
            let summary = backup.remote_file(group, Kind::RemoteSummary, &segment)?;
            let batches = backup.remote_file(group, Kind::RemoteSegment, &segment)?;
            let remote = Remote { prefix, segment, previous, summary, batches };
            previous = Some(segment.summary());
            if bad.problem_in(summary).or(bad.problem_in(batches)).is_some() {
                self.done += segment.bytes;
            } else if self.existing.contains(&remote.summary_name()) {
                existing.push(remote);
            } else {
                lacking.push(remote);
            }
        }
        let names: Vec<String> = existing.iter().map(Remote::summary_name).collect();
        let mut reads = Reads::new(names.into_iter().map(|name| Op::Remote(StoreCommand::Get { name, range: None })));
        for remote in existing {
            match reads.next(io).await {
                Ok(output) if ObjectHash::of(&output.bytes) == remote.segment.summary_hash => {
                    self.put_summary(io, &remote, output.bytes).await?;
                }
                Ok(_) | Err(_) => lacking.push(remote),
            }
        }
        let partitions = self.image.partition_of(group).map_or(0, |(topic, ..)| topic.partition_count());
        for remotes in lacking.chunks(SUMMARIES_MAX) {
            self.copy(io, bad, remotes, partitions).await?;
        }
        Ok(())
    }

    /// Copies segments from the backup. Their topic has so many partitions.
    async fn copy(
        &mut self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        remotes: &[Remote<'_>],
        partitions: i32,
    ) -> Result<(), Error> {
        let backup = self.backup;
        let mut reader = backup.reader(bad, &remotes.iter().map(|remote| remote.summary).collect::<Vec<_>>());
        let mut summarized = Vec::new();
        for remote in remotes {
            let summary = reader.whole(io, bad, remote.summary).await?;
            if bad.problem_in(remote.summary).is_none() {
                summarized.push((remote, summary));
                continue;
            }
            let batches = Batches::new(remote.batches, backup.reader(bad, &[remote.batches]));
            let target = (remote.prefix.as_str(), &remote.segment);
            if let Some(summary) =
                remote_summary::rebuild(io, bad, batches, target, remote.previous, partitions).await?
            {
                bad.set_corrected(remote.summary);
                self.put_summary(io, remote, summary.encode()).await?;
            }
        }
        let mut reader = backup.reader(bad, &summarized.iter().map(|(remote, _)| remote.batches).collect::<Vec<_>>());
        for (remote, summary) in summarized {
            if self.put_chunks(io, bad, &mut reader, remote, summary.clone()).await? {
                self.put_summary(io, remote, summary).await?;
            }
        }
        Ok(())
    }

    /// Cuts the next segment of `reader` into its original objects, and returns whether all its extents are intact.
    async fn put_chunks(
        &self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        reader: &mut ExtentReader,
        remote: &Remote<'_>,
        summary: Bytes,
    ) -> Result<bool, Error> {
        let Remote { prefix, segment, batches, .. } = remote;
        let invalid = || Error::Damaged(format!("{} do not match their summary", describe(self.image, batches)));
        let summary = Summary::decode(summary, segment.summary_hash).map_err(|_| invalid())?;
        let mut chunks: VecDeque<_> = summary.chunks(segment.folder()).collect();
        let mut is_intact = true;
        let mut buffer = BytesMut::new();
        for _ in &batches.extents {
            match reader.next(io, bad).await? {
                Ok(bytes) if is_intact => buffer.extend_from_slice(&bytes),
                Ok(_) | Err(_) => is_intact = false,
            }
            while let Some((object, len)) = chunks.pop_front_if(|(_, len)| *len <= buffer.len() as u64) {
                let bytes = buffer.split_to(len as usize).freeze();
                if !object.holds(&bytes) {
                    return Err(invalid());
                }
                io.change(put(object.under(prefix), bytes)).await?;
            }
        }
        if is_intact && !chunks.is_empty() {
            return Err(invalid());
        }
        Ok(is_intact)
    }

    async fn put_summary(&mut self, io: &mut Io<'_>, remote: &Remote<'_>, bytes: Bytes) -> Result<(), Error> {
        self.summaries.push(put(remote.summary_name(), bytes));
        self.done += remote.segment.bytes;
        io.host.report(Progress::Bytes(self.done, self.total));
        if self.summaries.len() >= SUMMARIES_MAX {
            self.flush_summaries(io).await?;
        }
        Ok(())
    }

    async fn flush_summaries(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        io.flush().await?;
        for summary in std::mem::take(&mut self.summaries) {
            io.change(summary).await?;
        }
        Ok(())
    }

    /// Writes the remaining summaries, and then lets the brokers use the store.
    pub(super) async fn finish(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        self.flush_summaries(io).await?;
        io.flush().await?;
        if let Some(count) = self.image.tiering().counter.current() {
            io.run(put(format!("{}{count}", names::counter_prefix(self.image.cluster())), Bytes::new())).await?;
        }
        self.put_marker(io).await
    }

    pub(super) async fn put_marker(&self, io: &mut Io<'_>) -> Result<(), Error> {
        if let Some(marker) = self.marker() {
            io.run(put(marker, Bytes::new())).await?;
        }
        Ok(())
    }
}
