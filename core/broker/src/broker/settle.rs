//! The body of a step: runs timers, receives messages from other brokers, settles every replica that changed, and emits
//! the resulting effects.

use super::shutdown::Shutdown;
use super::storage::Owner;
use super::{Broker, JobOwner, Phase, journal_damage};
use crate::cluster_time::ClusterTime;
use crate::cluster_view::commands::COMMANDS_PER_ENVELOPE_MAX;
use crate::controller::command::Command;
use crate::controller::{restore, retention};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::effect::{Effect, Effects};
use crate::event::{CommandOutcome, Event};
use crate::halt::Halt;
use crate::id::{Index, NodeId, RaftGroupId, Term};
use crate::journal::{Journal, Ticket};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::log::{self, BACKUP_READS, UPLOAD_READS};
use crate::mutants::Mutant;
use crate::partition::state_machine::{AppendInfo, Outcome};
use crate::peer_protocol::{Envelope, SnapshotBody};
use crate::replica::{self, AppliedEntry, Installed, Message, Part, Replicas, Settled, Tokens};
use crate::requests::view::View;
use crate::requests::{self, Requests, Waiter};
use crate::tiering;
use crate::time::Instant;

impl Broker {
    /// Runs `work` on the replicas, then moves their outgoing messages into envelopes.
    pub(super) fn with_replicas<T>(
        &mut self,
        out: &mut Effects,
        work: impl FnOnce(&mut Replicas, &mut replica::Cx<'_>) -> T,
    ) -> T {
        let mut cx = replica::Cx {
            now: self.now,
            config: &self.config,
            seed: self.boot.seed,
            journal: self.storage.journal.as_mut().expect("a running broker has a journal"),
            files: &mut self.storage.files,
            out,
        };
        let result = work(&mut self.replicas, &mut cx);
        self.take_messages();
        if let Some(reason) = self.replicas.take_version_error() {
            self.halt(Halt::Newer(reason), out);
        }
        result
    }

    fn take_messages(&mut self) {
        for (node, message) in self.replicas.take_messages() {
            let envelope = self.cluster.envelope(&self.config, node);
            match message {
                Message::Raft(message) => envelope.messages.push(message),
                Message::Snapshot(message) => envelope.copies.push(message),
            }
        }
    }

    /// Runs the timers that are due: Raft ticks, request deadlines, gossip, registration, and sealing an idle journal.
    pub(super) fn tick(&mut self, out: &mut Effects) {
        let now = self.now.mono;
        if now >= self.next_tick {
            self.next_tick = now + self.config.settings.tick;
            self.clock.update(&self.replicas, &self.cluster.peers, &self.config);
            let campaigning = self.with_replicas(out, Replicas::tick);
            self.note_campaigns(campaigning);
            if now >= self.next_heartbeat && self.cluster.level() > FeatureLevel::FIRST {
                self.next_heartbeat = now + self.config.settings.heartbeat_every();
                self.cluster.list_quiescent(&mut self.replicas, &self.config);
            }
            if std::mem::take(&mut self.storage.journal_full) || self.storage.journal().is_full() {
                self.storage.journal().retry();
            }
            self.space_tick(out);
            self.with_replicas(out, Replicas::release_journal);
            self.with_replicas(out, Replicas::snapshot_tick);
            self.with_replicas(out, Replicas::repair_tick);
            journal_damage::tick(self, out);
            self.remove_orphans(out);
            if self.replicas.unreconciled {
                self.reconcile(out);
            }
            self.scrub_tick(out);
            self.retention_tick(out);
            let store = self.store_settings();
            self.with_tiering(out, |tiering, cx| tiering.tick(&store, cx));
            self.cluster.peers.own_store_rank = self.tiering.rank();
            self.replicas.reconfigure();
            self.moves_tick(out);
            let stopping = self.stopping.is_some();
            self.cluster.preferred.transfer(now, stopping, &self.cluster.peers, &mut self.replicas, &self.config, out);
            self.cluster.hand_over_controller(&mut self.replicas, &self.config);
            self.storage.seal_if_idle(now, &self.config);
            if let Some(image) = self.replicas.image() {
                self.buckets.sweep(now, &image.security().quotas);
            }
            self.buckets.resume_due(now, stopping, &mut self.connections, self.config.mutants, out);
            self.submit_due(out);
            self.requests.changed = true;
            if !self.caught_up && self.waits_for().is_empty() {
                self.caught_up = true;
                self.warn_of_lost_partitions(out);
                if !self.cluster.others(self.config.node, self.replicas.image()).is_empty() {
                    let partitions =
                        self.replicas.iter().filter(|(group, _)| *group != RaftGroupId::CONTROLLER).count();
                    let detail = format!("caught up with the leaders of the controller and of {partitions} partitions");
                    out.event(Event::Progress(detail));
                }
            }
        } else if self.replicas.next_tick_slice().is_some_and(|at| at <= now) {
            let campaigning = self.with_replicas(out, Replicas::continue_tick);
            self.note_campaigns(campaigning);
        }
        if now >= self.next_journal_check {
            self.next_journal_check = now + self.config.settings.journal_look_every;
            self.storage.journal().sample_write_rate();
        }
        if now >= self.next_gossip {
            self.next_gossip = now + self.config.settings.gossip_every;
            self.gossip(out);
        }
        if now >= self.next_register {
            self.next_register = now + super::REGISTER_EVERY;
            self.register();
        }
        while self.requests.first_deadline().is_some_and(|deadline| deadline <= now) {
            self.with_requests(out, Requests::expire_next);
        }
    }

    fn retention_tick(&mut self, out: &mut Effects) {
        self.state_memory.update(&self.config, &self.replicas, &self.cluster, self.requests.coordinator_bytes());
        self.state_memory.warn(self.now.mono, self.config.settings.state_bytes, out);
        // Until the image has this incarnation's registration, it may lack a retention that was raised meanwhile.
        let is_stale = self.replicas.level() >= FeatureLevel::LAST_COPY && !self.registered();
        let is_paused = |image| restore::is_paused(image) || retention::is_undecided(image);
        self.clock.is_paused = is_stale || self.replicas.image().is_some_and(is_paused);
        let time = ClusterTime { stamp: self.stamp(), ..self.clock.time() };
        let lacks_space = self.lacks_space() || self.cluster.peers.with_full_disk().next().is_some();
        let lacks_memory = self.state_memory.is_short();
        let producer_expiry = if lacks_memory { self.clock.urgent_expiry() } else { time.expiry };
        let is_urgent = lacks_space || lacks_memory;
        self.with_replicas(out, |replicas, cx| replicas.retention_tick(time, producer_expiry, is_urgent, cx));
    }

    /// Forgets the leaders of the Raft groups whose local replica is campaigning.
    fn note_campaigns(&mut self, campaigning: Vec<(RaftGroupId, Term)>) {
        for (group, term) in campaigning {
            self.requests.changed |= self.cluster.leaders.campaign(group, term);
        }
    }

    /// Notifies the journal of a full disk, decides whether it may use bulk files, frees the space in those that it has
    /// released, and erases removed records.
    fn space_tick(&mut self, out: &mut Effects) {
        if std::mem::take(&mut self.replicas.dropped_for_space) {
            self.storage.alarm.raise(self.now.mono);
        }
        let disk_full = self.storage.full.is_some();
        self.storage.alarm.tick(self.disk_space, self.config.settings.journal_file_bytes, self.now.mono);
        self.storage.journal().set_disk_full(disk_full);
        // Older releases ignore bulk files, so the formation record must lock them out first.
        let supported = self.cluster.formation().durable_level() >= FeatureLevel::BULK_FILES
            || self.config.mutants.planted(Mutant::BulkUngated);
        self.storage.journal().allow_bulk_files(supported && !disk_full);
        if self.cluster.formation().durable_level() >= FeatureLevel::LAST_COPY {
            self.storage.journal().write_outlines();
        }
        if disk_full || self.lacks_space() {
            self.with_replicas(out, replica::backup::free_space);
        }
        self.with_replicas(out, Replicas::reclaim_tick);
        self.with_replicas(out, replica::erasure::tick);
    }

    fn scrub_tick(&mut self, out: &mut Effects) {
        let time = self.clock.own();
        let has_space = !self.lacks_space() && !self.has_full_disk();
        if let Some(command) = self.with_replicas(out, |replicas, cx| replicas.scrub_tick(time, has_space, cx)) {
            self.disk(Owner::Scrubber, command, out);
        }
    }

    /// Settles dirty replicas and resumes the requests that depend on them, until no work is left.
    pub(super) fn settle(&mut self, out: &mut Effects) {
        loop {
            if std::mem::take(&mut self.cluster.commands.has_unsent) {
                self.submit_due(out);
            }
            // This terminates because a replica becomes dirty again only if it applied an entry.
            while let Some(group) = self.replicas.next_dirty() {
                self.settle_replica(group, out);
                if matches!(self.phase, Phase::Halted) {
                    return;
                }
            }
            if self.requests.awaits_replicas() {
                self.with_requests(out, Requests::replication_advanced);
            }
            if std::mem::take(&mut self.requests.changed) {
                self.with_requests(out, Requests::metadata_changed);
                self.follow_security_state(out);
            }
            let has_woken = self.config.settings.store.is_some() && self.settle_tiering(out);
            let has_work = has_woken || self.replicas.is_dirty() || self.cluster.commands.has_unsent;
            if matches!(self.phase, Phase::Halted) || !has_work {
                return;
            }
        }
    }

    fn settle_replica(&mut self, group: RaftGroupId, out: &mut Effects) {
        let settled = self.with_replicas(out, |replicas, cx| replicas.settle(group, cx));
        let Some(Settled { tokens, applied, elected, moved }) = settled else { return };
        self.resume_all(tokens, out);
        self.cluster.outdated.marks.has_written |= group != RaftGroupId::CONTROLLER && !applied.is_empty();
        // The image already reflects the whole batch of entries, so one reconciliation is enough.
        if group == RaftGroupId::CONTROLLER {
            self.backlog.add_entries(self.replicas.image(), &applied);
        }
        let mut reconciled = false;
        for AppliedEntry { token, index, outcome } in applied {
            match (outcome, token) {
                (Outcome::Produced(result), Some(token)) => {
                    if let Ok(AppendInfo { duplicate: false, bytes, records, .. }) = result {
                        self.traffic.appended(group, bytes, records);
                    }
                    self.resume(token.into(), requests::Outcome::Applied { index, result }, out);
                }
                (Outcome::Command(origin, result), _) => {
                    let affects_replicas = matches!(&*result, Ok(applied) if applied.concerns_replicas());
                    if affects_replicas && !std::mem::replace(&mut reconciled, true) {
                        self.reconcile(out);
                    }
                    if let Some(origin) = origin {
                        out.event(Event::Commanded { index, origin, ruling: CommandOutcome::of(&result) });
                    }
                    self.command_applied(origin, *result, out);
                }
                (Outcome::GroupChanges(results), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::GroupWritesApplied(results), out);
                }
                (Outcome::LogStart(offset), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::LogStartApplied(offset), out);
                }
                (Outcome::Transaction(result), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::TransactionApplied(result), out);
                }
                (Outcome::Share(results), token) => {
                    // A new leader reports the records that the last entries of its predecessor archive.
                    let leads = self.replicas.get(group).is_some_and(|replica| replica.raft.leading());
                    let inherited = leads.then(|| Waiter::of_inherited_share_entry(group));
                    if let Some(waiter) = token.map(Waiter::from).or(inherited) {
                        self.resume(waiter, requests::Outcome::ShareApplied(results), out);
                    }
                }
                (Outcome::Tier(change), _) => self.with_tiering(out, |tiering, cx| tiering.applied(group, *change, cx)),
                (Outcome::Nothing, _) | (_, None) => {}
            }
        }
        if elected {
            self.announce_elected(group);
            self.requests.changed = true;
            if group == RaftGroupId::CONTROLLER {
                self.register();
            }
            if self.view().shares(group).is_some_and(|shares| !shares.is_empty()) {
                self.with_requests(out, |requests, cx| requests.wake_share_groups(cx, group));
            }
        }
        if self.config.mutants.planted(Mutant::FetchesNotWoken) {
            return;
        }
        if moved {
            self.wake_fetches(group, out);
        }
    }

    /// Resumes the requests whose proposals were lost or whose read barriers completed.
    fn resume_all(&mut self, tokens: Tokens, out: &mut Effects) {
        let Tokens { lost, readable, unreadable } = tokens;
        for token in lost {
            let result = Err(ErrorCode::NotLeaderOrFollower);
            self.resume(token.into(), requests::Outcome::Applied { index: Index(0), result }, out);
        }
        for token in readable {
            self.resume(token.into(), requests::Outcome::Confirmed(true), out);
        }
        for token in unreadable {
            self.resume(token.into(), requests::Outcome::Confirmed(false), out);
        }
    }

    /// Fails all pending segment reads and searches of a Raft group.
    fn fail_reads(&mut self, group: RaftGroupId, out: &mut Effects) {
        let reads: Vec<_> = self.reads.keys().filter(|(of, _)| *of == group).copied().collect();
        for read in reads {
            if let Some(waiter) = self.reads.remove(&read) {
                self.resume(waiter, requests::Outcome::PartitionGone, out);
            }
        }
        // A search that outlasted its replica could continue in the empty log of a new one, and find nothing.
        for (waiter, _) in self.searches.remove(&group).unwrap_or_default() {
            self.resume(waiter, requests::Outcome::PartitionGone, out);
        }
    }

    /// Notifies the waiting replicas that the journal is durable up to this ticket.
    pub(super) fn durable(&mut self, durable: Ticket, out: &mut Effects) {
        for group in self.replicas.take_awaiting_journal() {
            let done = self.with_replicas(out, |replicas, cx| replicas.durable(group, durable, cx));
            let Some((tokens, installed)) = done else { continue };
            self.resume_all(tokens, out);
            if installed {
                self.install(group, out);
            }
        }
    }

    /// Replaces a replica's state and log with a downloaded snapshot whose checkpoint record is now durable.
    fn install(&mut self, group: RaftGroupId, out: &mut Effects) {
        self.fail_reads(group, out);
        let installed = self.with_replicas(out, |replicas, cx| replicas.install(group, cx));
        let Some(Installed { tokens, repaired, verb, copied }) = installed else { return };
        self.resume_all(tokens, out);
        if group == RaftGroupId::CONTROLLER {
            self.requests.changed = true;
            self.backlog.reset();
            if repaired {
                // Apply the entries committed after the snapshot before reconciling. One of them may delete a topic
                // that the journal has already dropped, and its replica must not be recreated.
                self.settle_replica(group, out);
            }
            self.reconcile(out);
            // Admissions inside the snapshot are never applied individually, so refresh the target members of every
            // Raft group.
            self.replicas.set_all_addresses();
        }
        let text = format!("broker {} {verb} {}: {copied} copied", self.config.node, self.replicas.name_of(group));
        out.event(Event::Progress(text));
        self.wake_fetches(group, out);
    }

    /// Removes a replica that was deleted or moved away, and fails the requests that wait on it.
    pub(super) fn remove_group(&mut self, group: RaftGroupId, out: &mut Effects) {
        let outstanding = self.storage.outstanding(group);
        let removed = self.with_replicas(out, |replicas, cx| replicas.remove(group, outstanding, cx));
        let Some(tokens) = removed else { return };
        self.backlog.add_partition(self.replicas.image(), group);
        // Clients and coordinators still need the route to a partition that has moved.
        if self.replicas.image().is_none_or(|image| image.partition_of(group).is_none()) {
            self.cluster.leaders.remove(group);
        }
        self.traffic.remove(group);
        self.resume_all(tokens, out);
        if self.config.mutants.planted(Mutant::DroppedReadsForgotten) {
            return self.wake_fetches(group, out);
        }
        self.fail_reads(group, out);
        self.wake_fetches(group, out);
    }

    pub(super) fn group_done(
        &mut self,
        group: RaftGroupId,
        part: Part,
        tag: u64,
        result: DiskResult,
        verified_bytes: usize,
        out: &mut Effects,
    ) {
        if self.replicas.disk_ended(group, part, tag) {
            return;
        }
        if part == Part::Download {
            if result == Err(DiskError::Full) {
                self.storage.alarm.raise(self.now.mono);
            }
            let done = self.with_replicas(out, |replicas, cx| replicas.download_done(group, tag, result, cx));
            if let Err(error) = done {
                self.replica_disk_failed(group, &error, out);
            }
            return;
        }
        let (done, bytes_needed) = self.replicas.log_done(group, tag, result, verified_bytes);
        for done in done {
            if matches!(done, log::Done::Read(..) | log::Done::ReadCommitted(..)) {
                self.storage.journal().expect_readers();
            }
            match done {
                log::Done::Read(read, result) => {
                    if let Some(waiter) = self.reads.remove(&(group, read)) {
                        self.resume(waiter, requests::Outcome::ReadDone(read, result.map(Into::into)), out);
                    } else if let Some(copy) = &mut self.set_aside {
                        copy.read_done(group, read, result);
                    }
                }
                log::Done::ReadCommitted(read, result) => {
                    if let Some(waiter) = self.reads.remove(&(group, read)) {
                        self.resume(waiter, requests::Outcome::ReadDone(read, result), out);
                    }
                }
                log::Done::Lookup(read, result) => {
                    if let Some(waiter) = self.reads.remove(&(group, read)) {
                        self.resume(waiter, requests::Outcome::FindDone(read, result), out);
                    }
                }
                log::Done::CheckpointReady(manifest) => {
                    self.with_replicas(out, |replicas, cx| replicas.checkpoint_ready(group, &manifest, cx));
                }
                log::Done::Copied(copy, bytes) if copy.0 & UPLOAD_READS != 0 => {
                    let read = tiering::Done::Read(bytes);
                    self.with_tiering(out, |tiering, cx| tiering.step_done(copy.0 ^ UPLOAD_READS, read, cx));
                }
                log::Done::Copied(copy, bytes) if copy.0 & BACKUP_READS != 0 => {
                    self.resume(Waiter::of_backup_read(copy.0 ^ BACKUP_READS), requests::Outcome::Piece(bytes), out);
                }
                log::Done::Copied(copy, bytes) => {
                    self.replicas.piece_read(copy, bytes);
                    self.take_messages();
                }
                log::Done::Restored { extra, corrected } => self.restored(group, extra, corrected, out),
                log::Done::Failed(error) => return self.replica_disk_failed(group, &error, out),
                log::Done::Corrupt(detail) => self.state_lost(group, detail, out),
                // A full log does not block the start. The running broker reports it.
                log::Done::Full if !matches!(self.phase, Phase::Running) => {}
                log::Done::Full => {
                    self.storage.journal().note_shortage();
                    self.note_disk_full(bytes_needed, out);
                }
            }
        }
    }

    fn replica_disk_failed(&mut self, group: RaftGroupId, error: &DiskError, out: &mut Effects) {
        let name = self.replicas.name_of(group);
        self.halt(Halt::DiskFailed(format!("a file of {name}: {error:?}")), out);
    }

    /// Emits the pending disk commands, jobs and envelopes, and schedules the next wake-up.
    pub(super) fn emit_effects(&mut self, out: &mut Effects) {
        let running = matches!(self.phase, Phase::Running);
        if running && self.replicas.released_at != self.storage.journal().files_needed() {
            self.with_replicas(out, Replicas::release_journal);
        }
        self.replicas.serve_pulls();
        self.take_messages();
        self.replicas.limit_follower_lag(&self.config.settings, out);
        self.replicas.trim_windows(&self.config);
        if let Some(command) = self.replicas.reclaim_command(self.config.settings.sector_bytes, out) {
            self.disk(Owner::Reclaimer, command, out);
        }
        let free_space = self.storage.journal.as_ref().and_then(Journal::free_space);
        let files = &mut self.storage.files;
        let of_formation = self.cluster.disk_commands(files).into_iter();
        let mut commands: Vec<_> = of_formation.map(|(tag, command)| (Owner::Formation(tag), command)).collect();
        let of_groups = self.replicas.disk_commands(self.now.mono, &self.config, free_space, files, out).into_iter();
        commands.extend(of_groups.map(|(group, part, tag, command)| (Owner::Group(group, part, tag), command)));
        if let Some(journal) = &mut self.storage.journal {
            let mut wanted = Vec::new();
            journal.commands(files, &mut wanted);
            commands.extend(wanted.into_iter().map(|(tag, command)| (Owner::Journal(tag), command)));
        }
        for (owner, command) in commands {
            self.disk(owner, command, out);
        }
        for (of, job_input) in self.replicas.take_jobs() {
            let job = self.numbers.next_job_id();
            self.jobs.insert(job, JobOwner::Log(of));
            out.push(Effect::Compute { job, job_input });
        }
        if running {
            self.update_backpressure(out);
        }
        for file in self.replicas.take_retired(self.storage.durable()) {
            self.disk(Owner::Cleanup, DiskCommand::Remove { file }, out);
        }
        for envelope in self.cluster.take_outbox(&self.config) {
            let to = envelope.to;
            // A replica on this broker's previous disk may still be a member. Messages addressed to it are dropped.
            if !envelope.is_empty() && to != self.config.node {
                let limits = &self.config.settings.limits;
                envelope.split(limits, |envelope| out.push(Effect::Send { to, envelope }));
            }
        }
        self.schedule_wake(running, out);
    }

    fn schedule_wake(&mut self, running: bool, out: &mut Effects) {
        let forming = if running { None } else { self.cluster.next_wake() };
        if let Some(wake) = forming.filter(|wake| self.wake_at != Some(*wake)) {
            self.wake_at = Some(wake);
            out.push(Effect::WakeAt(wake));
        }
        if running || self.storage.journal_full {
            let deadlines = self.requests.first_deadline().into_iter().chain(self.replicas.next_tick_slice());
            let wake = deadlines.fold(self.next_tick, Instant::min);
            let idle = out.effects.is_empty() && self.config.mutants.planted(Mutant::NoWakeWhenIdle);
            if self.wake_at != Some(wake) && !idle {
                self.wake_at = Some(wake);
                out.push(Effect::WakeAt(wake));
            }
        }
    }

    /// Mutes producing connections while the disk or a follower lags, and unmutes them once it has caught up.
    ///
    /// This bounds the data that is applied but not yet written, apart from requests that were already read. A full
    /// disk does not throttle, because waiting would not help: produce requests fail with an error instead. Followers
    /// are not throttled, since they have no client to mute.
    fn update_backpressure(&mut self, out: &mut Effects) {
        let (settings, loads) = (&self.config.settings, &self.replicas.loads);
        let journal = self.storage.journal();
        let unwritten_max =
            if self.throttling { settings.unwritten_bytes_max / 2 } else { settings.unwritten_bytes_max };
        // Throttle for journal files only while a checkpoint is in flight. Otherwise no file would ever be released.
        let files_busy = u64::from(settings.journal_files_busy).saturating_sub(self.throttling.into());
        let checkpoints_lag = loads.checkpointing > 0 && journal.files_needed() >= files_busy;
        let journal_lags = checkpoints_lag || journal.is_backlogged();
        let (bytes_needed, journal_full) = (journal.refused(), journal.is_full());
        let full = loads.full > 0 || self.storage.journal_full || journal_full;
        let follower_lags = self.replicas.follower_lag.is_high();
        let must_wait = journal_lags || follower_lags || self.replicas.hold.is_on;
        let behind = (loads.unwritten_bytes > unwritten_max || must_wait) && !full;
        if full {
            self.note_disk_full(bytes_needed, out);
        } else {
            self.storage.note_disk_has_space(self.now.mono, out);
        }
        if self.config.mutants.planted(Mutant::HeldForEver) {
            self.throttling = behind;
            return;
        }
        if self.throttling && !behind {
            self.connections.release(out);
        }
        self.throttling = behind;
    }

    pub(super) fn note_disk_full(&mut self, needed: u64, out: &mut Effects) {
        self.storage.note_disk_full(needed, self.now.mono, !matches!(self.phase, Phase::Running), out);
    }

    /// Handles the hint that another broker is down. The Raft groups that it led have no known leader until one
    /// announces itself.
    pub(super) fn broker_lost(&mut self, node: NodeId) {
        // Do this in every phase, because the broker may have sent envelopes during our recovery.
        self.cluster.broker_lost(node);
        if matches!(self.phase, Phase::Running) {
            self.requests.changed = true;
            if self.config.mutants.planted(Mutant::LostLeaderAwaited) {
                return;
            }
            self.replicas.broker_lost(node);
        }
    }

    /// Handles an envelope from another broker.
    pub(super) fn receive_envelope(&mut self, from: NodeId, mut envelope: Envelope, out: &mut Effects) {
        if self.stopping.is_some_and(Shutdown::ignores_peers) {
            return;
        }
        if self.config.mutants.planted(Mutant::AnyClusterHeard) && envelope.formation.is_none() {
            envelope.cluster = self.cluster.id();
        }
        // Only members receive the full gossip. A node that merely wants to join sends less.
        if envelope.status.as_ref().is_some_and(|status| status.lists_all_leaders) && envelope.to == self.config.node {
            self.cluster.called(from, envelope.cluster);
        }
        let is_current = self.caught_up || self.registered();
        match self.cluster.accept_envelope(self.config.node, from, &mut envelope, self.replicas.image(), is_current) {
            Ok(true) => {}
            Ok(false) => return,
            Err(warning) => return out.event(Event::Note(warning)),
        }
        if !matches!(self.phase, Phase::Running) || !self.screen_envelope(from, &envelope, out) {
            return;
        }
        self.receive_gossip(from, &envelope.leading, envelope.status.as_deref());
        if let Some(status) = &envelope.status
            && self.lacks_space()
        {
            self.with_replicas(out, |replicas, cx| replicas.delete_ahead(from, &status.deleted_below, cx));
        }
        // Quiescent Raft groups would keep a follower in the ISR that can receive no entry.
        if !self.cluster.peers.is_deaf(from) {
            self.replicas.peer_active(from, self.config.mutants);
        }
        if let Some(leads) = envelope.quiescent {
            self.replicas.receive_quiescent_list(from, leads);
        }
        self.with_replicas(out, |replicas, cx| {
            for message in envelope.messages {
                replicas.receive(from, message, cx);
            }
            for message in envelope.copies {
                match message.body {
                    SnapshotBody::Repair(_) => replica::rebuild::receive(replicas, from, message, cx),
                    _ => replicas.receive_snapshot_message(from, message, cx),
                }
            }
        });
        for mut message in envelope.coordinator_messages {
            let (sender, to) = message.route.take().unwrap_or((from, self.config.node));
            if to == self.config.node {
                self.resume(Waiter::NOTHING, requests::Outcome::Received { from: sender, message }, out);
            } else if self.replicas.image().is_some_and(|image| image.brokers().contains_key(&to)) {
                self.cluster.send_txn_message(from, to, message, &self.config);
            }
        }
        for command in envelope.commands.into_iter().take(COMMANDS_PER_ENVELOPE_MAX) {
            // Drop the command unless this broker is the controller leader. The sender retries.
            let serving = self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|replica| replica.raft.serving());
            if serving && Command::decode(command.clone(), self.config.newest_level).is_ok() {
                self.send_command(command);
            }
        }
    }
}
