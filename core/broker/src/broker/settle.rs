//! One step from its input to its effects: time, messages of other brokers, every replica that changed, and the commands for
//! the disk that follow.

use super::storage::Owner;
use super::{Broker, JobOwner, Phase};
use crate::cluster::commands::COMMANDS_PER_ENVELOPE_MAX;
use crate::controller::command::Command;
use crate::disk::{DiskCommand, DiskResult};
use crate::effect::{Effect, Effects};
use crate::event::{Event, Ruling};
use crate::halt::Halt;
use crate::id::{Index, NodeId, RaftGroupId};
use crate::journal::Ticket;
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::limits::ENVELOPE_PAYLOAD_BYTES_MAX;
use crate::log;
use crate::mutants::Mutant;
use crate::partition::state_machine::Outcome;
use crate::peer::Envelope;
use crate::replica::{self, AppliedEntry, Installed, Message, Part, Replicas, Settled, Tokens};
use crate::requests::{self, Requests};

impl Broker {
    /// Lets replicas do something, and takes what they have to say to other brokers.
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
        if let Some(why) = self.replicas.take_newer() {
            self.halt(Halt::Newer(why), out);
        }
        result
    }

    fn take_messages(&mut self) {
        for (node, message) in self.replicas.take_messages() {
            let envelope = self.cluster.envelope(&self.config, node);
            match message {
                Message::Raft(message) => envelope.messages.push(message),
                Message::Files(message) => envelope.copies.push(message),
            }
        }
    }

    /// What time alone brings: ticks, deadlines, gossip, registration, the seal of an idle journal.
    pub(super) fn tick(&mut self, out: &mut Effects) {
        let now = self.now.mono;
        if now >= self.next_tick {
            self.next_tick = now + self.config.settings.tick;
            for (group, term) in self.with_replicas(out, |replicas, cx| replicas.tick(cx)) {
                self.requests.changed |= self.cluster.leaders.campaign(group, term);
            }
            if now >= self.next_heartbeat && self.cluster.level() > FeatureLevel::FIRST {
                self.next_heartbeat = now + self.config.settings.heartbeat_every();
                self.cluster.list_quiescent(&mut self.replicas, &self.config);
            }
            if std::mem::take(&mut self.storage.journal_full) || self.storage.journal().is_full() {
                self.storage.journal().retry();
            }
            self.with_replicas(out, Replicas::release_journal);
            self.with_replicas(out, Replicas::copy_tick);
            self.with_replicas(out, Replicas::repair_tick);
            self.remove_orphans(out);
            self.replicas.scrub_tick(&self.config);
            let (believed, stamp) = (self.clock.believed(), self.stamp());
            self.with_replicas(out, |replicas, cx| replicas.retention_tick(believed, stamp, cx));
            self.replicas.reconfigure();
            let ends = self.stopping.is_some();
            self.cluster.preferred.transfer(now, ends, &mut self.replicas, &self.config, out);
            self.storage.seal_if_idle(now, &self.config);
            self.renew_replicas();
            self.submit_due(out);
            self.requests.changed = true;
            if !self.caught_up && self.waits_for().is_empty() {
                self.caught_up = true;
                if !self.cluster.others(self.config.node, self.replicas.image()).is_empty() {
                    let partitions =
                        self.replicas.iter().filter(|(group, _)| *group != RaftGroupId::CONTROLLER).count();
                    let what = format!("caught up with the leaders of the controller and of {partitions} partitions");
                    out.event(Event::Progress(what));
                }
            }
        }
        if now >= self.next_look {
            self.next_look = now + self.config.settings.journal_look_every;
            self.storage.journal().look();
        }
        if now >= self.next_gossip {
            self.next_gossip = now + self.config.settings.gossip_every;
            self.cluster.announce(None, &self.replicas, &self.config);
            self.cluster.preferred.update(now, &self.replicas);
        }
        if now >= self.next_register {
            self.next_register = now + super::REGISTER_EVERY;
            self.register();
        }
        while self.requests.first_deadline().is_some_and(|deadline| deadline <= now) {
            self.with_requests(out, Requests::expire_next);
        }
    }

    /// Settles every replica that something happened to, until none is left.
    pub(super) fn settle(&mut self, out: &mut Effects) {
        loop {
            if std::mem::take(&mut self.cluster.commands.fresh) {
                self.submit_due(out);
            }
            // A replica becomes dirty again only when it applied something, so this comes to an end.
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
            }
            if !self.replicas.is_dirty() && !self.cluster.commands.fresh {
                return;
            }
        }
    }

    fn settle_replica(&mut self, group: RaftGroupId, out: &mut Effects) {
        let settled = self.with_replicas(out, |replicas, cx| replicas.settle(group, cx));
        let Some(Settled { tokens, applied, elected, moved }) = settled else { return };
        self.resume_all(tokens, out);
        // The image has all of them already.
        let mut reconciled = false;
        for AppliedEntry { token, index, outcome } in applied {
            match (outcome, token) {
                (Outcome::Produced(result), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::Applied { index, result }, out);
                }
                (Outcome::Commanded(origin, result), _) => {
                    let concerned = matches!(&*result, Ok(applied) if applied.concerns_replicas());
                    if concerned && !std::mem::replace(&mut reconciled, true) {
                        self.reconcile(out);
                    }
                    if let Some(origin) = origin {
                        out.event(Event::Commanded { index, origin, ruling: Ruling::of(&result) });
                    }
                    self.commanded(origin, *result, out);
                }
                (Outcome::Coordinated(results), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::GroupWritesApplied(results), out);
                }
                (Outcome::Starts(offset), Some(token)) => {
                    self.resume(token.into(), requests::Outcome::LogStartApplied(offset), out);
                }
                (Outcome::Produced(_) | Outcome::Coordinated(_) | Outcome::Starts(_) | Outcome::Nothing, _) => {}
            }
        }
        if elected {
            self.cluster.announce(Some(group), &self.replicas, &self.config);
            self.requests.changed = true;
            if group == RaftGroupId::CONTROLLER {
                self.register();
            }
        }
        if moved && !self.config.mutants.planted(Mutant::FetchesNotWoken) {
            self.wake_fetches(group, out);
        }
    }

    /// Tells requests what came of what they asked of a Raft group.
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

    /// Gives up the reads of the segments of a group.
    fn fail_reads(&mut self, group: RaftGroupId, out: &mut Effects) {
        let reads: Vec<_> = self.reads.keys().filter(|(of, _)| *of == group).copied().collect();
        for read in reads {
            if let Some(waiter) = self.reads.remove(&read) {
                self.resume(waiter, requests::Outcome::PartitionGone, out);
            }
        }
    }

    /// The journal is durable up to here.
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

    /// Copied files are what a replica is now.
    fn install(&mut self, group: RaftGroupId, out: &mut Effects) {
        self.fail_reads(group, out);
        let installed = self.with_replicas(out, |replicas, cx| replicas.install(group, cx));
        let Some(Installed { tokens, repaired, did, copied }) = installed else { return };
        self.resume_all(tokens, out);
        if group == RaftGroupId::CONTROLLER {
            self.requests.changed = true;
            if repaired {
                // What was committed since the files were made is here, and comes first: a replica of a topic that was deleted
                // by it, which the journal has forgotten, must not begin anew.
                self.settle_replica(group, out);
            }
            self.reconcile(out);
            // Admissions among what was copied are not applied one by one: groups led here may have other members to be.
            self.replicas.set_all_addresses();
        }
        let text = format!("broker {} {did} {}: {copied} copied", self.config.node, self.replicas.name_of(group));
        out.event(Event::Progress(text));
        self.wake_fetches(group, out);
    }

    /// Removes everything of a group whose topic was deleted.
    pub(super) fn remove_group(&mut self, group: RaftGroupId, out: &mut Effects) {
        let outstanding = self.storage.outstanding(group);
        let removed = self.with_replicas(out, |replicas, cx| replicas.remove(group, outstanding, cx));
        let Some(tokens) = removed else { return };
        self.cluster.leaders.remove(group);
        self.resume_all(tokens, out);
        if !self.config.mutants.planted(Mutant::DroppedReadsForgotten) {
            self.fail_reads(group, out);
        }
        self.wake_fetches(group, out);
    }

    pub(super) fn group_done(
        &mut self,
        group: RaftGroupId,
        part: Part,
        tag: u64,
        result: DiskResult,
        out: &mut Effects,
    ) {
        if self.replicas.disk_ended(group) {
            return;
        }
        if part == Part::Download {
            let done = self.with_replicas(out, |replicas, cx| replicas.download_done(group, tag, result, cx));
            if let Err(error) = done {
                self.halt(Halt::DiskFailed(format!("{error:?}")), out);
            }
            return;
        }
        let (done, refused) = self.replicas.log_done(group, tag, result);
        for done in done {
            match done {
                log::Done::Read(read, result) => {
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
                log::Done::Copied(copy, bytes) => {
                    self.replicas.piece_read(copy, bytes);
                    self.take_messages();
                }
                log::Done::Restored { extra } => self.restored(group, extra, out),
                log::Done::Failed(error) => return self.halt(Halt::DiskFailed(format!("{error:?}")), out),
                log::Done::Corrupt(what) => self.state_lost(group, what, out),
                log::Done::Full => self.no_room(refused, out),
            }
        }
    }

    /// Asks for everything that is wanted of the disk and the peers, and for the next wake.
    pub(super) fn ask(&mut self, out: &mut Effects) {
        let running = matches!(self.phase, Phase::Running);
        if running && self.replicas.released_at != self.storage.journal().files_needed() {
            self.with_replicas(out, Replicas::release_journal);
        }
        self.replicas.serve_pulls();
        self.replicas.trim_windows(&self.config);
        let files = &mut self.storage.files;
        let of_formation = self.cluster.disk_commands(files).into_iter();
        let mut commands: Vec<_> = of_formation.map(|(tag, command)| (Owner::Formation(tag), command)).collect();
        let of_groups = self.replicas.disk_commands(&self.config, files).into_iter();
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
        for envelope in self.cluster.take_outbox() {
            let to = envelope.to;
            // The replica on a former disk of this broker may still be a member: messages to it have no receiver.
            if !envelope.is_empty() && to != self.config.node {
                envelope.split(ENVELOPE_PAYLOAD_BYTES_MAX, |envelope| out.push(Effect::Send { to, envelope }));
            }
        }
        self.ask_for_wake(running, out);
    }

    fn ask_for_wake(&mut self, running: bool, out: &mut Effects) {
        let forming = if running { None } else { self.cluster.next_wake() };
        if let Some(wake) = forming.filter(|wake| self.wake_at != Some(*wake)) {
            self.wake_at = Some(wake);
            out.push(Effect::WakeAt(wake));
        }
        if running || self.storage.journal_full {
            let deadline = self.requests.first_deadline().unwrap_or(self.next_tick);
            let wake = deadline.min(self.next_tick);
            let idle = out.effects.is_empty() && self.config.mutants.planted(Mutant::NoWakeWhenIdle);
            if self.wake_at != Some(wake) && !idle {
                self.wake_at = Some(wake);
                out.push(Effect::WakeAt(wake));
            }
        }
    }

    /// Mutes connections that produce while the disk is behind, and reads from them again when it has caught up.
    ///
    /// What is applied and not written is bounded, give or take what was already read from connections. A full disk does not pass by
    /// waiting: there produces are refused with an error. Followers are not held back, they have no client to mute.
    fn update_backpressure(&mut self, out: &mut Effects) {
        let (settings, loads) = (&self.config.settings, &self.replicas.loads);
        let journal = self.storage.journal();
        let unwritten_max =
            if self.throttling { settings.unwritten_bytes_max / 2 } else { settings.unwritten_bytes_max };
        // Without a checkpoint under way nothing would release files, however long one waited.
        let files_busy = u64::from(settings.journal_files_busy).saturating_sub(self.throttling.into());
        let unmarked = loads.checkpointing > 0 && journal.files_needed() >= files_busy;
        let (refused, journal_full) = (journal.refused(), journal.is_full());
        let full = loads.full > 0 || self.storage.journal_full || journal_full;
        let behind = (loads.unwritten_bytes > unwritten_max || unmarked) && !full;
        if full {
            self.no_room(refused, out);
        } else {
            self.storage.has_room(self.now.mono, out);
        }
        if self.throttling && !behind && !self.config.mutants.planted(Mutant::HeldForEver) {
            self.connections.release(out);
        }
        self.throttling = behind;
    }

    pub(super) fn no_room(&mut self, needed: u64, out: &mut Effects) {
        self.storage.no_room(needed, self.now.mono, !matches!(self.phase, Phase::Running), out);
    }

    /// Hands over what is led here, wherever another broker can take it. Gives whether a broker that is to end may do so before its time is
    /// up: nothing is left to hand over.
    pub(super) fn may_end(&mut self, out: &mut Effects) -> bool {
        let mutants = self.config.mutants;
        if mutants.planted(Mutant::StopKeepsLeading) {
            return true;
        }
        let mut leads = false;
        if matches!(self.phase, Phase::Running) {
            leads = self.replicas.hand_over(self.now.mono, &self.config);
            self.settle(out);
        }
        !leads && !mutants.planted(Mutant::StopLingers)
    }

    /// Another broker is most likely down: what it led has no leader until one says that it leads.
    pub(super) fn broker_lost(&mut self, node: NodeId) {
        // It may have been heard during the recovery.
        self.cluster.broker_lost(node);
        if matches!(self.phase, Phase::Running) {
            if !self.config.mutants.planted(Mutant::LostLeaderAwaited) {
                self.replicas.broker_lost(node);
            }
            self.requests.changed = true;
        }
    }

    /// Another broker sent something.
    pub(super) fn peer(&mut self, from: NodeId, mut envelope: Envelope, out: &mut Effects) {
        if self.config.mutants.planted(Mutant::AnyClusterHeard) && envelope.formation.is_none() {
            envelope.cluster = self.cluster.id();
        }
        match self.cluster.is_ours(self.config.node, from, &mut envelope, self.replicas.image()) {
            Ok(true) => {}
            Ok(false) => return,
            Err(stranger) => return out.event(Event::Note(stranger)),
        }
        if !matches!(self.phase, Phase::Running) {
            return;
        }
        for (group, term) in envelope.leading {
            if self.cluster.leaders.observe(group, from, term, self.replicas.image(), &self.config) {
                self.requests.changed = true;
                if group == RaftGroupId::CONTROLLER {
                    self.register();
                }
            }
        }
        self.replicas.heard(from, self.config.mutants);
        if let Some(leads) = envelope.quiescent {
            self.replicas.heard_quiescent(from, leads);
        }
        self.with_replicas(out, |replicas, cx| {
            for message in envelope.messages {
                replicas.receive(from, message, cx);
            }
            for message in envelope.copies {
                replicas.copy_message(from, message, cx);
            }
        });
        for command in envelope.commands.into_iter().take(COMMANDS_PER_ENVELOPE_MAX) {
            // Not for us if we do not lead: it will be sent again.
            let serving = self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|replica| replica.raft.serving());
            if serving && Command::decode(command.clone(), self.config.newest_level).is_ok() {
                self.send_command(command);
            }
        }
    }
}
