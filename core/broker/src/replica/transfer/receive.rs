//! The follower's side of a copy: it asks for files and syncs them; one mark in its journal then makes them its state and log.

use bytes::Bytes;

use super::super::mark::MarkBody;
use super::super::{Cx, Replicas, Tokens};
use super::message;
use crate::coverage;
use crate::disk::{DiskError, DiskResult};
use crate::event::Event;
use crate::halt::Unreadable;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::journal::{Mark, Ticket};
use crate::limits::{COPIES_IN_MAX, COPY_PIECE_BYTES_MAX, COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::{Manifest, Progress, Received, SnapshotReceiver};
use crate::mutants::Mutant;
use crate::partition::state_machine::Loaded;
use crate::peer::{CopyBody, Offer};
use crate::raft::{Admission, Offered, Output};

/// Files on their way from a leader.
#[derive(Debug)]
pub(crate) struct Download {
    node: NodeId,
    from: ReplicaId,
    pub(crate) offered: Offered,
    manifest: Manifest,
    pub(crate) files: SnapshotReceiver,
    /// Ticks since anything moved.
    pub(crate) quiet: u32,
    /// How many tenths were told.
    told: u64,
}

/// Copied files whose mark is on its way to the disk.
#[derive(Debug)]
pub(crate) struct Installing {
    pub(crate) ticket: Ticket,
    node: NodeId,
    from: ReplicaId,
    /// They take the place of damaged ones; the log stays what it is.
    pub(crate) repairs_files: bool,
    offered: Offered,
    pub(crate) received: Received,
    loaded: Loaded,
    copied: u64,
}

impl Replicas {
    pub(crate) fn offered(
        &mut self,
        group: RaftGroupId,
        (node, from, to): (NodeId, ReplicaId, ReplicaId),
        index: Index,
        offer: &Offer,
        cx: &mut Cx<'_>,
    ) -> bool {
        // A copy whose leader is silent for long does not hold up the others: that leader may be gone for good.
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let running = &self.running;
        let download = |group: &RaftGroupId| running.get(group).and_then(|replica| replica.transfer.download.as_ref());
        self.downloading.retain(|group| download(group).is_some());
        let moves = |group: &&RaftGroupId| download(group).is_some_and(|download| download.quiet < limit);
        let arriving = self.downloading.iter().filter(moves).count();
        let name = self.name_of(group);
        let piece_bytes = cx.config.settings.copy_piece_bytes.min(COPY_PIECE_BYTES_MAX);
        let Some(replica) = self.running.get_mut(&group) else { return true };
        let (Ok(offered), Ok(manifest)) = (Offered::judge(index, offer), Manifest::decode(offer.manifest.clone()))
        else {
            return false;
        };
        self.dirty.insert(group);
        match replica.raft.offered(node, from, to, &offered) {
            Ok(Admission::Wanted) => {}
            // What stands in its log it may lack as files.
            Ok(Admission::Held) if replica.repairs_files() => {}
            Ok(Admission::Held | Admission::Late) => return true,
            Err(_) => return false,
        }
        let local = &mut replica.machine.log;
        match &mut replica.transfer.download {
            Some(download) if (download.from, &download.offered, &download.manifest) == (from, &offered, &manifest) => {
                // Said again. If it could not be used once, then perhaps now.
                if !matches!(download.files.progress(), Progress::Failed(_)) {
                    download.quiet = download.quiet.min(COPY_RETRY_TICKS);
                    return true;
                }
                download.files.renew(manifest, local);
                (download.quiet, download.told) = (0, 0);
            }
            Some(download) if offered.term < download.offered.term => return true,
            Some(download) if offered.term == download.offered.term && index < download.offered.index => return true,
            Some(download) => {
                download.files.renew(manifest.clone(), local);
                (download.node, download.from, download.offered, download.manifest) = (node, from, offered, manifest);
                (download.quiet, download.told) = (0, 0);
            }
            None if arriving >= COPIES_IN_MAX => return true,
            None => {
                let mut files = SnapshotReceiver::new(manifest.clone(), piece_bytes);
                files.plant(cx.config.mutants);
                let download = Download { node, from, offered, manifest, files, quiet: 0, told: 0 };
                replica.transfer.download = Some(Box::new(download));
                self.downloading.insert(group);
            }
        }
        let text = format!("broker {} copies {name} from broker {node}, up to entry {index}", cx.config.node);
        cx.out.event(Event::Progress(text));
        self.download_moved(group, cx);
        true
    }

    pub(crate) fn piece(
        &mut self,
        group: RaftGroupId,
        from: ReplicaId,
        index: Index,
        (file, at, bytes): (u64, u64, Bytes),
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some(replica) = self.running.get_mut(&group) else { return true };
        let download = replica.transfer.download.as_mut();
        let Some(download) = download.filter(|download| (download.from, download.offered.index) == (from, index))
        else {
            return true;
        };
        // What was asked for twice comes twice.
        if download.files.piece(file, at, bytes, &mut replica.machine.log, cx.files).is_ok() {
            download.quiet = 0;
            self.download_moved(group, cx);
        }
        true
    }

    /// A disk command for copied files came to its end.
    ///
    /// # Errors
    ///
    /// If the disk failed.
    pub(crate) fn download_done(
        &mut self,
        group: RaftGroupId,
        tag: u64,
        result: DiskResult,
        cx: &mut Cx<'_>,
    ) -> Result<(), DiskError> {
        let Some(replica) = self.running.get_mut(&group) else { return Ok(()) };
        let download = replica.transfer.download.as_mut().expect("what has a command out is there");
        download.quiet = 0;
        download.files.done(tag, result, &mut replica.machine.log, cx.files)?;
        self.download_moved(group, cx);
        Ok(())
    }

    /// Something of a download moved: what is to be asked for, told, installed?
    fn download_moved(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        self.disk_pending.insert(group);
        let (node_here, name) = (cx.config.node, self.name_of(group));
        let Some(replica) = self.running.get_mut(&group) else { return };
        let repairs_files = replica.repairs_files();
        let Some(download) = &mut replica.transfer.download else { return };
        let (from, node, index) = (download.from, download.node, download.offered.index);
        match download.files.progress() {
            Progress::Going => {
                let asks = download.files.asks();
                let (copied, total) = download.files.bytes();
                let tenths = (copied.saturating_mul(10)).checked_div(total).unwrap_or(0);
                // What is copied in no time is told once, at its end.
                if tenths > download.told && total > 16 * u64::from(COPY_PIECE_BYTES_MAX) {
                    download.told = tenths;
                    let text = format!("broker {node_here} copies {name}: {} of {}", bytes(copied), bytes(total));
                    cx.out.event(Event::Progress(text));
                }
                for ask in asks {
                    let body = CopyBody::Pull { file: ask.file, at: ask.at, len: ask.len };
                    let message = message(&self.running[&group], from, index, body);
                    self.send_files(node, message);
                }
            }
            Progress::Ready => self.install_begins(group, cx),
            Progress::Failed(why) => {
                let told = std::mem::replace(&mut download.told, u64::MAX) == u64::MAX;
                // That the disk gave other bytes than it holds is remembered for the next offer.
                let needs = repairs_files || replica.raft.needs(index, download.offered.index_term);
                if download.files.is_over() && !(download.files.distrusts() && needs) {
                    replica.transfer.download = None;
                }
                if !told {
                    let message = message(&self.running[&group], from, index, CopyBody::Failed);
                    self.send_files(node, message);
                    cx.out.event(Event::Note(format!("broker {node_here} gives up copying {name}: {why}")));
                }
            }
        }
    }

    pub(crate) fn tick_download(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let regress = cx.config.mutants.planted(Mutant::SnapshotRegress);
        let Some(replica) = self.running.get_mut(&group) else { return };
        let repairs_files = replica.repairs_files();
        let Some(download) = &mut replica.transfer.download else { return };
        if !regress && !repairs_files && !replica.raft.needs(download.offered.index, download.offered.index_term) {
            download.told = u64::MAX;
            download.files.give_up("it is here already", &mut replica.machine.log);
            return self.download_moved(group, cx);
        }
        download.quiet = download.quiet.saturating_add(1);
        // A leader that says nothing for so long has forgotten its offer: if it still leads, it makes another.
        if download.quiet % COPY_RETRY_TICKS == 0 && download.quiet < limit {
            download.files.retry();
            let (from, node, index) = (download.from, download.node, download.offered.index);
            let message = message(&self.running[&group], from, index, CopyBody::Busy);
            self.send_files(node, message);
            self.download_moved(group, cx);
        } else if download.quiet % COPY_RETRY_TICKS == 0 && download.files.progress() == Progress::Ready {
            // Nothing is missing but that this replica hears how far all is committed.
            self.install_begins(group, cx);
        }
    }

    /// Everything that was copied is durable: one mark makes it the replica.
    fn install_begins(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        // A repair does not freeze the group: a snapshot may be copied while its mark is on the way. The tick comes back to it.
        let Some(download) = replica.transfer.download.as_ref().filter(|_| !replica.transfer.is_installing()) else {
            return;
        };
        let Offered { term, index, index_term, .. } = download.offered;
        let repairs_files = replica.repairs(&download.offered);
        if !repairs_files && !replica.raft.installable(term, index, index_term) {
            // Another leader has other files, or none are needed: the tick sees to that.
            return;
        }
        let Some(download) = replica.transfer.download.take() else { return };
        let Download { from, node, offered, files, .. } = *download;
        let ((copied, _), (segments, suffix)) = (files.bytes(), files.suffix());
        let received = files.take();
        let loaded = match replica.machine.read(received.extra()) {
            Ok(loaded) => loaded,
            Err(what) => {
                if matches!(what, Unreadable::Newer(_)) {
                    self.newer = Some((group, None));
                }
                replica.machine.log.give_back(&received);
                cx.out.event(Event::Note(format!("what broker {node} gave of group {group} can not be read: {what}")));
                self.unneeded.extend(received.own_files());
                return;
            }
        };
        let (version, manifest) = (loaded.version, received.manifest.clone());
        let body = MarkBody { version, manifest, conf: offered.conf.clone() };
        let mark = Mark { applied: index, applied_term: index_term, body: body.encode() };
        let journal = &mut *cx.journal;
        cx.out.event(Event::Installing { group, index, term: index_term, repairs_files });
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

    /// The mark is durable: the replica is what was copied. Reads of what it was before have been given up.
    pub(crate) fn install(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) -> Option<Installed> {
        let replica = self.running.get_mut(&group)?;
        let Installing { node, from, repairs_files, offered, received, loaded, copied, .. } =
            *replica.transfer.installing.take()?;
        let Offered { index, index_term, .. } = offered;
        let window_bytes = replica.raft.window_bytes();
        replica.machine.log.install(received);
        replica.machine.load(index, index_term, loaded);
        replica.begin_from_files(offered.conf.clone());
        let mut output = Output { lost: replica.repaired(index), ..Output::default() };
        if repairs_files {
            replica.raft.checkpointed(index, index_term, &offered.conf);
            replica.applied(cx.out, &mut output);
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
        replica.raft.tell(cx.out);
        if repairs_files {
            let message = message(replica, from, index, CopyBody::Had);
            self.send_files(node, message);
        }
        cx.out.event(Event::Sometimes(if repairs_files { coverage::HEALED } else { coverage::SNAPSHOT_INSTALLED }));
        self.dirty.insert(group);
        self.disk_pending.insert(group);
        let did = if repairs_files { "has healed" } else { "caught up with" };
        Some(Installed { tokens: self.deliver(group, output, cx), repaired: repairs_files, did, copied: bytes(copied) })
    }
}

/// Copied files are what a replica is now.
#[derive(Debug)]
pub(crate) struct Installed {
    pub(crate) tokens: Tokens,
    /// They took the place of damaged ones.
    pub(crate) repaired: bool,
    /// In an operator's words.
    pub(crate) did: &'static str,
    pub(crate) copied: String,
}

/// A number of bytes for people.
fn bytes(count: u64) -> String {
    match count {
        0..1_024 => format!("{count} bytes"),
        1_024..1_048_576 => format!("{} KiB", count >> 10),
        _ => format!("{} MiB", count >> 20),
    }
}
