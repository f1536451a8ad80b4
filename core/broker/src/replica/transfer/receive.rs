//! The follower's side of a snapshot transfer: it pulls and syncs the files, then writes one checkpoint record that
//! makes them its state and log.

use bytes::Bytes;

use super::super::checkpoint_body::CheckpointBody;
use super::super::{Cx, Replicas, Tokens};
use super::message;
use super::throttle::QueuedOffer;
use crate::coverage;
use crate::disk::{DiskError, DiskResult};
use crate::event::Event;
use crate::halt::Unreadable;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId};
use crate::journal::{Mark, Ticket};
use crate::limits::{COPY_PIECE_BYTES_MAX, COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::{Manifest, Progress, Received, SnapshotReceiver};
use crate::mutants::Mutant;
use crate::partition::state_machine::Loaded;
use crate::peer_protocol::{Offer, SnapshotBody};
use crate::raft::{Admission, Offered, Output};
use crate::work_limits::WorkLimit;

/// A snapshot being downloaded from the leader.
#[derive(Debug)]
pub(crate) struct Download {
    node: NodeId,
    from: ReplicaId,
    pub(crate) offered: Offered,
    manifest: Manifest,
    pub(crate) files: SnapshotReceiver,
    /// Ticks since the download last made progress.
    pub(crate) idle_ticks: u32,
    /// The progress last logged, in tenths. `u64::MAX` means that a failure must not be reported again.
    tenths_reported: u64,
}

/// A downloaded snapshot whose checkpoint record is being written.
#[derive(Debug)]
pub(crate) struct Installing {
    pub(crate) ticket: Ticket,
    node: NodeId,
    from: ReplicaId,
    /// Whether the snapshot replaces damaged files. If so, the Raft log is kept.
    pub(crate) repairs_files: bool,
    offered: Offered,
    pub(crate) received: Received,
    loaded: Loaded,
    copied: u64,
}

impl Replicas {
    /// Starts or updates a download for a leader's offer. Returns `false` if the offer is invalid.
    pub(crate) fn handle_offer(
        &mut self,
        group: RaftGroupId,
        (node, from, to): (NodeId, ReplicaId, ReplicaId),
        index: Index,
        offer: &Offer,
        cx: &mut Cx<'_>,
    ) -> bool {
        let is_for_move = self.download_class(group).is_some();
        let active_downloads = self.active_downloads(is_for_move, cx);
        let name = self.name_of(group);
        let piece_bytes = cx.config.settings.copy_piece_bytes.min(COPY_PIECE_BYTES_MAX);
        let Some(replica) = self.running.get_mut(&group) else { return true };
        let (Ok(offered), Ok(manifest)) = (Offered::validate(index, offer), Manifest::decode(offer.manifest.clone()))
        else {
            return false;
        };
        self.dirty.insert(group);
        match replica.raft.offered(node, from, to, &offered) {
            Ok(Admission::Wanted) => {}
            // The Raft log has these entries, but the replica needs the files for a repair.
            Ok(Admission::Held) if replica.repairs_files() => {}
            Ok(Admission::Held | Admission::Late) => return true,
            Err(_) => return false,
        }
        let local = &mut replica.machine.log;
        match &mut replica.transfer.download {
            Some(download) if (download.from, &download.offered, &download.manifest) == (from, &offered, &manifest) => {
                // The offer is a repeat. If the download failed before, try it again.
                if !matches!(download.files.progress(), Progress::Failed(_)) {
                    // The leader still has its lease, so a download that had stopped retrying resumes.
                    download.idle_ticks = download.idle_ticks.min(COPY_RETRY_TICKS);
                    return true;
                }
                download.files.renew(manifest, local);
                (download.idle_ticks, download.tenths_reported) = (0, 0);
            }
            // A delayed offer must not replace a newer download by one that is no longer leased or installable.
            Some(download) if offered.term < download.offered.term => return true,
            Some(download) if offered.term == download.offered.term && index < download.offered.index => return true,
            Some(download) => {
                download.files.renew(manifest.clone(), local);
                (download.node, download.from, download.offered, download.manifest) = (node, from, offered, manifest);
                (download.idle_ticks, download.tenths_reported) = (0, 0);
            }
            // The leader repeats its offer, so the transfer is only delayed.
            None if cx.config.settings.limits.is_reached(WorkLimit::SnapshotDownloads, active_downloads) => {
                if is_for_move {
                    self.queue_offer(QueuedOffer { group, parties: (node, from, to), index, offer: offer.clone() });
                }
                return true;
            }
            None => {
                let mut files = SnapshotReceiver::new(manifest.clone(), piece_bytes);
                files.plant(cx.config.mutants);
                files.checks = self.checks;
                let download = Download { node, from, offered, manifest, files, idle_ticks: 0, tenths_reported: 0 };
                replica.transfer.download = Some(Box::new(download));
                self.downloading.insert(group);
            }
        }
        let text = format!(
            "broker {} is copying a snapshot of {name} from broker {node}, up to entry {index}",
            cx.config.node
        );
        cx.out.event(Event::Progress(text));
        self.advance_download(group, cx);
        true
    }

    /// Passes a received piece to its download. Returns `true`, because a stale piece is not invalid.
    pub(crate) fn handle_piece(
        &mut self,
        group: RaftGroupId,
        from: ReplicaId,
        index: Index,
        (file, at, bytes): (u64, u64, Bytes),
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some(replica) = self.running.get_mut(&group) else { return true };
        let download = replica.transfer.download.as_mut();
        // File ids are unique only on one broker, so a piece from another leader could pass for a part of this
        // snapshot.
        let Some(download) = download.filter(|download| (download.from, download.offered.index) == (from, index))
        else {
            return true;
        };
        // An unexpected piece is not an error: a retried pull produces a duplicate.
        if download.files.receive_chunk(file, at, bytes, &mut replica.machine.log, cx.files).is_ok() {
            download.idle_ticks = 0;
            self.advance_download(group, cx);
        }
        true
    }

    /// Handles the result of a download's disk operation.
    ///
    /// # Errors
    ///
    /// Fails if the disk failed.
    pub(crate) fn download_done(
        &mut self,
        group: RaftGroupId,
        tag: u64,
        result: DiskResult,
        cx: &mut Cx<'_>,
    ) -> Result<(), DiskError> {
        let Some(replica) = self.running.get_mut(&group) else { return Ok(()) };
        let download = replica.transfer.download.as_mut().expect("a download outlives its disk operations");
        download.idle_ticks = 0;
        download.files.done(tag, result, &mut replica.machine.log, cx.files)?;
        self.advance_download(group, cx);
        Ok(())
    }

    /// Advances a download: requests more pieces and logs progress, starts the installation, or reports a failure.
    pub(super) fn advance_download(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let class = self.download_class(group);
        self.disk_pending.insert(group);
        let (local_node, name) = (cx.config.node, self.name_of(group));
        let Some(replica) = self.running.get_mut(&group) else { return };
        let repairs_files = replica.repairs_files();
        let Some(download) = &mut replica.transfer.download else { return };
        let (from, node, index) = (download.from, download.node, download.offered.index);
        match download.files.progress() {
            Progress::Going => {
                let limiter = &mut self.throttles.incoming;
                let asks = download.files.chunk_requests_within(|len| class.is_none_or(|it| limiter.admit(it, len)));
                let (copied, total) = download.files.bytes();
                let tenths = (copied.saturating_mul(10)).checked_div(total).unwrap_or(0);
                // Log progress only for large snapshots. Small ones are logged when they finish.
                if tenths > download.tenths_reported && total > 16 * u64::from(COPY_PIECE_BYTES_MAX) {
                    download.tenths_reported = tenths;
                    let text = format!("broker {local_node} is copying {name}: {} of {}", bytes(copied), bytes(total));
                    cx.out.event(Event::Progress(text));
                }
                for pull in asks {
                    let body = SnapshotBody::Pull { file: pull.file, at: pull.at, len: pull.len };
                    let message = message(&self.running[&group], from, index, body);
                    self.send_snapshot_message(node, message);
                }
            }
            Progress::Ready => self.begin_install(group, cx),
            Progress::Failed(reason) => {
                let already_reported = std::mem::replace(&mut download.tenths_reported, u64::MAX) == u64::MAX;
                if !already_reported && download.files.has_found_damage() {
                    let reused = download.files.distrusts();
                    let point = if reused { coverage::SNAPSHOT_REUSE_FAILED } else { coverage::SNAPSHOT_DAMAGED };
                    cx.out.event(Event::Sometimes(point));
                }
                // If local data turned out to be corrupt, keep the download, so that the next offer does not reuse that
                // data.
                let needs = repairs_files || replica.raft.needs(index, download.offered.index_term);
                if download.files.is_cleaned_up() && !(download.files.distrusts() && needs) {
                    replica.transfer.download = None;
                }
                if !already_reported {
                    let message = message(&self.running[&group], from, index, SnapshotBody::Failed);
                    self.send_snapshot_message(node, message);
                    cx.out.event(Event::Note(format!(
                        "broker {local_node} aborted the snapshot transfer of {name}: {reason}"
                    )));
                }
            }
        }
    }

    /// Returns whether any download waits for space on a disk that is known to be short of it. A download for a move
    /// also counts while it retries, so that its leader gets a steady report.
    pub(crate) fn download_lacks_space(&self) -> bool {
        self.downloading.iter().any(|group| {
            let download = self.get(*group).and_then(|replica| replica.transfer.download.as_ref());
            download.is_some_and(|download| download.files.lacks_space() || self.download_class(*group).is_some())
        })
    }

    /// Aborts a download that waits for space for segments below `deleted_below`. It pins them on both brokers, and the
    /// next offer excludes them.
    pub(crate) fn abort_outdated_download(&mut self, group: RaftGroupId, deleted_below: Offset, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        if let Some(download) = replica
            .transfer
            .download
            .as_mut()
            .filter(|it| it.files.lacks_space() && it.files.has_segment_below(deleted_below))
        {
            download.files.abort("the disk is full, and some of its records were deleted", &mut replica.machine.log);
            self.advance_download(group, cx);
        }
    }

    /// Aborts the download of a stopped replica. Its files are removed over the next steps.
    pub(crate) fn abort_download(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        let Some(download) = &mut replica.transfer.download else { return };
        if download.files.is_cleaned_up() {
            replica.transfer.download = None;
        } else {
            download.tenths_reported = u64::MAX;
            download.files.abort("the replica has stopped", &mut replica.machine.log);
            self.advance_download(group, cx);
        }
    }

    pub(crate) fn tick_download(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let regress = cx.config.mutants.planted(Mutant::SnapshotRegress);
        let Some(replica) = self.running.get_mut(&group) else { return };
        let repairs_files = replica.repairs_files();
        let Some(download) = &mut replica.transfer.download else { return };
        // A snapshot that the log already covers is never installed, and would only take disk space and bandwidth.
        if !regress && !repairs_files && !replica.raft.needs(download.offered.index, download.offered.index_term) {
            download.tenths_reported = u64::MAX;
            download.files.abort("the replica has already caught up", &mut replica.machine.log);
            return self.advance_download(group, cx);
        }
        download.idle_ticks = download.idle_ticks.saturating_add(1);
        // Retry only until `limit`. After that the leader's lease has expired, and it makes a new offer if it still
        // leads.
        if download.idle_ticks % COPY_RETRY_TICKS == 0 && download.idle_ticks < limit {
            download.files.retry();
            let (from, node, index) = (download.from, download.node, download.offered.index);
            let message = message(&self.running[&group], from, index, SnapshotBody::Busy);
            self.send_snapshot_message(node, message);
            self.advance_download(group, cx);
        } else if download.idle_ticks % COPY_RETRY_TICKS == 0 && download.files.progress() == Progress::Ready {
            // The download is complete, and was waiting only for this replica's commit index to advance.
            self.begin_install(group, cx);
        }
    }

    /// Writes the checkpoint record that installs a fully downloaded and synced snapshot.
    fn begin_install(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        // A repair does not freeze the Raft group, so another download can finish while its record is in flight. A
        // later tick retries.
        let Some(download) = replica.transfer.download.as_ref().filter(|_| !replica.transfer.is_installing()) else {
            return;
        };
        let Offered { term, index, index_term, .. } = download.offered;
        let repairs_files = replica.repairs(&download.offered);
        if !repairs_files && !replica.raft.installable(term, index, index_term) {
            // The leader has changed, or the snapshot is no longer needed. A later tick handles both.
            return;
        }
        let Some(download) = replica.transfer.download.take() else { return };
        let Download { from, node, offered, files, .. } = *download;
        let ((copied, _), (segments, suffix)) = (files.bytes(), files.suffix());
        test_assert!(self.checks, index >= replica.machine.applied, "a snapshot never takes back an applied entry");
        let received = files.take();
        // The state is decoded before the record is written, after which the replica could not return to its old state.
        let loaded = match replica.machine.read(received.extra()) {
            Ok(loaded) => loaded,
            Err(detail) => {
                if matches!(detail, Unreadable::Newer(_)) {
                    self.newer = Some((group, None));
                } else {
                    cx.out.event(Event::Sometimes(coverage::SNAPSHOT_DAMAGED));
                }
                replica.machine.log.discard_snapshot(&received);
                let failed = message(replica, from, index, SnapshotBody::Failed);
                self.send_snapshot_message(node, failed);
                let name = self.name_of(group);
                cx.out.event(Event::Note(format!("cannot read the snapshot of {name} from broker {node}: {detail}")));
                self.unneeded.extend(received.own_files());
                return;
            }
        };
        let (version, manifest) = (loaded.version, received.manifest.clone());
        let body = CheckpointBody { version, manifest, conf: offered.conf.clone() };
        let mark = Mark { applied: index, applied_term: index_term, body: body.encode(replica.owner) };
        let journal = &mut *cx.journal;
        cx.out.event(Event::Installing { group, index, term: index_term, repairs_files });
        // A repair keeps the later entries, which the replica may have acknowledged. Any other snapshot discards the
        // log, so the replica must acknowledge nothing more until it is installed.
        let ticket = if repairs_files {
            journal.mark(group, mark)
        } else {
            replica.raft.freeze();
            journal.install(group, mark)
        };
        let installing = Installing { ticket, node, from, repairs_files, offered, received, loaded, copied };
        replica.transfer.installing = Some(Box::new(installing));
        self.awaiting_journal.insert(group);
        if segments {
            cx.out.event(Event::Sometimes(coverage::SEGMENTS_COPIED));
        }
        if suffix {
            cx.out.event(Event::Sometimes(coverage::SUFFIX_COPIED));
        }
    }

    /// Replaces the replica's state and log with the snapshot whose checkpoint record is durable. The caller must
    /// already have failed all reads of the old log.
    pub(crate) fn install(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) -> Option<Installed> {
        self.start_queued_offers(cx);
        let replica = self.running.get_mut(&group)?;
        let Installing { node, from, repairs_files, offered, received, loaded, copied, .. } =
            *replica.transfer.installing.take()?;
        let Offered { index, index_term, .. } = offered;
        let window_bytes = replica.raft.window_bytes();
        test_assert!(
            self.checks,
            index >= replica.machine.applied,
            "no entry beyond a snapshot is applied while its record is written"
        );
        replica.unpin_backups(|_, _| true);
        replica.machine.log.install(received);
        replica.machine.load(index, index_term, loaded);
        test_assert!(
            self.checks,
            replica.machine.last_stable() <= replica.machine.log.next_offset(),
            "the producers and the log of a snapshot are captured at the same index"
        );
        test_assert!(
            self.checks,
            replica.machine.log.compacted().to <= replica.machine.goal().compacted.to,
            "the goal and the log of a snapshot are captured at the same index"
        );
        replica.reset_to_snapshot(offered.conf.clone());
        let had_holes = replica.first_hole().is_some();
        let mut output = Output { lost: replica.repaired(index), ..Output::default() };
        if repairs_files {
            replica.raft.checkpointed(index, index_term, &offered.conf);
            replica.applied(cx.out, &mut output);
            // The Raft log still has the holes. As a leader, this replica could bring no follower past them.
            if had_holes {
                replica.raft.release_up_to(index);
            }
        } else {
            replica.raft.install(from, &offered, cx.journal, &mut output);
        }
        self.window_bytes = self.window_bytes - window_bytes + replica.raft.window_bytes();
        let (digest, log) = (replica.machine.digest, &replica.machine.log);
        let (next_offset, log_start) = (log.next_offset(), log.log_start());
        cx.out.event(if repairs_files {
            Event::Healed { group, index, term: index_term, digest, next_offset, log_start }
        } else {
            Event::Installed { group, index, term: index_term, digest, next_offset, log_start }
        });
        replica.raft.emit_configured(cx.out);
        if repairs_files {
            let message = message(replica, from, index, SnapshotBody::Had);
            self.send_snapshot_message(node, message);
        }
        cx.out.event(Event::Sometimes(if repairs_files { coverage::HEALED } else { coverage::SNAPSHOT_INSTALLED }));
        self.dirty.insert(group);
        self.disk_pending.insert(group);
        let verb = if repairs_files { "repaired" } else { "installed a snapshot of" };
        Some(Installed {
            tokens: self.deliver(group, output, cx),
            repaired: repairs_files,
            verb,
            copied: bytes(copied),
        })
    }
}

/// Makes a download choose again which local files to reuse, after one was rebuilt. It could otherwise bring the
/// damaged file back in place of the intact one. It keeps what it has received.
pub(crate) fn replan_download(replicas: &mut Replicas, group: RaftGroupId, cx: &mut Cx<'_>) {
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    let Some(download) = &mut replica.transfer.download else { return };
    if !matches!(download.files.progress(), Progress::Failed(_)) {
        download.files.renew(download.manifest.clone(), &mut replica.machine.log);
        replicas.advance_download(group, cx);
    }
}

/// The result of installing a snapshot.
#[derive(Debug)]
pub(crate) struct Installed {
    pub(crate) tokens: Tokens,
    /// Whether the snapshot replaced damaged files.
    pub(crate) repaired: bool,
    /// The verb for the log message.
    pub(crate) verb: &'static str,
    pub(crate) copied: String,
}

/// Formats a byte count for a log message.
pub(crate) fn bytes(count: u64) -> String {
    match count {
        0..1_024 => format!("{count} bytes"),
        1_024..1_048_576 => format!("{} KiB", count >> 10),
        _ => format!("{} MiB", count >> 20),
    }
}
