//! The loop that takes the pending work from raft-rs: entries to store, messages to send and entries to apply.

use super::disk::{Write, entry_to_journal};
use super::{RaftGroup, check, memory};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, ReplicaId, Term};
use crate::journal::{self, Journal, Ticket};
use crate::mutants::Mutant;
use crate::raft::types::{Committed, Output, Role};
use crate::work_limits::WorkLimit;
use raft::eraftpb::{Entry, EntryType, MessageType};

impl RaftGroup {
    /// Processes all pending input. Appends new entries and hard state to `journal`, and adds outgoing messages,
    /// committed entries and completed reads to `output`.
    pub fn pump(&mut self, journal: &mut Journal, events: &mut Effects, output: &mut Output) {
        // The snapshot's checkpoint record discards the log, so no entry of that log may be stored or applied after it.
        if self.frozen {
            self.data_crcs.clear();
            return;
        }
        self.update_role(events, output);
        self.flush_proposals(output);
        let (round, reads) = (self.next_round, self.reads.len());
        self.flush_reads(output);
        test_check!(self.checks, check::check_round(self, round, reads));
        self.update_role(events, output);
        while self.raw.has_ready() {
            self.pump_once(journal, events, output);
            self.update_role(events, output);
        }
        self.data_crcs.clear();
        memory::drop_damaged(self, journal, events, output);
        self.release_reads(output);
    }

    /// Returns whether applying entries has left work for [`Self::pump`].
    pub(crate) fn has_work(&self) -> bool {
        self.raw.has_ready()
    }

    fn pump_once(&mut self, journal: &mut Journal, events: &mut Effects, output: &mut Output) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        let must_sync = ready.must_sync();
        let hard = ready.hs().map(|hard| journal::HardState {
            term: Term(hard.term),
            vote: ReplicaId(hard.vote),
            commit: Index(hard.commit),
        });
        let voted = hard.filter(|_| must_sync).map(|hard| (hard.term, hard.vote));
        let mut hard = hard;
        if let Some(hard) = hard.as_mut().filter(|_| self.setup.mutants.planted(Mutant::VoteForgotten)) {
            hard.vote = ReplicaId(0);
        }
        let entries = ready.take_entries();
        let last = entries.last().map(|entry| (Index(entry.index), Term(entry.term)));
        // Of the hard state, only the term and the vote must be durable before a response. A lost commit index is
        // learned again from the leader (Raft figure 2).
        let ticket = if entries.is_empty() {
            let ticket = hard.map(|hard| journal.hard_state(self.setup.group, hard, !must_sync));
            ticket.filter(|_| must_sync)
        } else {
            Some(self.append_entries(&entries, hard, journal, events))
        };
        if voted.is_some() {
            self.hard_ticket = ticket;
        }
        for state in ready.take_read_states() {
            let round = state.request_ctx.as_slice().try_into().map(u64::from_be_bytes);
            if let Some(tokens) = round.ok().and_then(|round| self.rounds.remove(&round)) {
                test_assert!(
                    self.checks,
                    matches!(self.role, Role::Leading { first, .. } if first.0 <= state.index),
                    "a read index covers everything that earlier leaders have committed"
                );
                self.confirmed.push((Index(state.index), tokens));
            }
        }
        let immediate = ready.take_messages();
        let mut after = ready.take_persisted_messages();
        let changes = self.emit_committed(ready.take_committed_entries(), output);
        self.raw.advance_append_async(ready);
        for change in changes {
            self.apply_conf_change(&change);
            self.emit_configured(events);
        }
        let early = self.sole_voter() && self.setup.mutants.planted(Mutant::SoleVoterSendsEarly);
        // A sole voter wins before its term is durable. If it sent entries to a learner and then crashed, it could lead
        // the same term again with different entries.
        if !early && self.hard_ticket.is_some_and(|ticket| ticket > journal.durable()) {
            self.held.extend(immediate);
        } else {
            self.send_messages(immediate, output);
        }
        if self.setup.mutants.planted(Mutant::VoteBeforeSync) {
            let (votes, rest) =
                after.into_iter().partition(|message| message.get_msg_type() == MessageType::MsgRequestVoteResponse);
            self.send_messages(votes, output);
            after = rest;
        }
        self.send_heartbeat_responses(&mut after, output);
        let behind = self.writes.back().map(|write| write.ticket);
        assert!(ticket.is_none() || behind <= ticket, "writes complete from the front, so their tickets ascend");
        let write = Write { ticket: Ticket::default(), ready: number, hard: voted, last, messages: after };
        // A `Ready` without a write of its own still waits for the earlier ones, because its responses may acknowledge
        // their entries.
        match ticket.or(behind).filter(|ticket| *ticket > journal.durable()) {
            Some(_) if self.setup.mutants.planted(Mutant::AckBeforeSync) && voted.is_none() => {
                self.persisted_by(vec![write], events, output);
            }
            Some(ticket) => self.writes.push_back(Write { ticket, ..write }),
            None => self.persisted_by(vec![write], events, output),
        }
    }

    /// Appends entries to the in-memory log and to the journal, truncating any conflicting suffix.
    fn append_entries(
        &mut self,
        entries: &[Entry],
        hard: Option<journal::HardState>,
        journal: &mut Journal,
        events: &mut Effects,
    ) -> Ticket {
        let first = Index(entries[0].index);
        let truncate = (first <= self.raw.store().last()).then_some(first);
        test_check!(self.checks, check::check_append(self, entries));
        self.raw.mut_store().append(entries);
        for entry in entries {
            events.event(Event::Appended {
                group: self.setup.group,
                index: Index(entry.index),
                term: Term(entry.term),
                digest: self.raw.store().digest(Index(entry.index)).expect("the entry was just appended"),
            });
        }
        if truncate.is_some() {
            events.event(Event::Sometimes(coverage::CONFLICT_TRUNCATED));
            // The replacements are not durable yet, although the entries that had their indexes were.
            self.persisted = self.persisted.min(Index(first.0 - 1));
        }
        let records = entries.iter().map(entry_to_journal).collect();
        journal.append_with_crcs(self.setup.group, records, truncate, hard, &self.data_crcs)
    }

    /// Adds committed entries to `output`, each with its token if it was proposed here. Returns the configuration
    /// changes among them.
    fn emit_committed(&mut self, committed: Vec<Entry>, output: &mut Output) -> Vec<Entry> {
        let mut changes = Vec::new();
        output.committed.reserve(committed.len());
        if self.checks {
            note_limits(self, &committed);
        }
        for entry in committed {
            let change = entry.get_entry_type() != EntryType::EntryNormal;
            if change {
                changes.push(entry.clone());
            }
            let (index, term) = (Index(entry.index), Term(entry.term));
            test_assert!(
                self.checks,
                index <= self.persisted,
                "a checkpoint may cover an applied entry, so the local journal has it"
            );
            test_assert!(
                self.checks,
                term <= self.term(),
                "a replica adopts the term of a leader before it takes its entries"
            );
            let is_pending = self.pending.front().is_some_and(|(first, ..)| *first == index);
            let pending = if is_pending { self.pending.pop_front() } else { None };
            let token = match pending {
                // Only index and term together identify an entry (Raft section 5.3). By its index alone, a proposal
                // would be acknowledged with the outcome of another leader's entry.
                Some((_, proposed, token)) if proposed == term => Some(token),
                Some((.., token)) => {
                    output.lost.push(token);
                    None
                }
                None => None,
            };
            output.committed.push(Committed { index, term, change, context: entry.context, data: entry.data, token });
        }
        changes
    }
}

/// Records whether the limits that raft-rs enforces are reached.
fn note_limits(group: &RaftGroup, committed: &[Entry]) {
    let limits = &group.setup.limits;
    limits.is_reached(WorkLimit::AppliedBytes, committed.iter().map(|entry| entry.data.len()).sum());
    if group.raw.raft.prs().iter().any(|(_, progress)| progress.ins.full()) {
        limits.note_reached(WorkLimit::AppendsInFlight);
    }
}
