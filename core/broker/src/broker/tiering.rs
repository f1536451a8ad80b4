//! Connects [tiered storage](crate::tiering) to the broker, and sends each read to the tier that has its offset.

use super::{Broker, JobOwner};
use crate::cluster_view::commands::Purpose;
use crate::controller::command::{Command, CounterCommand, TieringCommand};
use crate::controller::configs::dynamic::{COPY_RATE, FETCH_RATE};
use crate::effect::{Effect, Effects};
use crate::id::RaftGroupId;
use crate::log::{Fetch, Fetched, Lookup, Read};
use crate::mutants::Mutant;
use crate::object_store::StoreSettings;
use crate::requests::{Miss, Outcome, Search, Waiter};
use crate::tiering::{Cx, Tier, Tiering};

impl Broker {
    /// Returns the settings of the store, with the rates of the dynamic configs.
    pub(super) fn store_settings(&self) -> StoreSettings {
        let Some(mut store) = self.config.settings.store else { return StoreSettings::default() };
        let rate = |name| self.replicas.image()?.dynamic_number(Some(self.config.node), name);
        store.copy_bytes_per_second = rate(COPY_RATE).or(store.copy_bytes_per_second);
        store.fetch_bytes_per_second = rate(FETCH_RATE).or(store.fetch_bytes_per_second);
        store
    }

    /// Runs `work` on the tiering state, then starts the jobs and sends the commands that it has queued.
    pub(super) fn with_tiering<T>(
        &mut self,
        out: &mut Effects,
        work: impl FnOnce(&mut Tiering, &mut Cx<'_>) -> T,
    ) -> T {
        let mut cx = Cx {
            now: self.now.mono,
            time: self.clock.time().expiry,
            stamp: self.stamp(),
            seed: self.boot.seed,
            has_caught_up: self.caught_up,
            config: &self.config,
            replicas: &mut self.replicas,
            peers: &self.cluster.peers,
            jobs: Vec::new(),
            commands: Vec::new(),
            counter_change: None,
            out,
        };
        let result = work(&mut self.tiering, &mut cx);
        let Cx { jobs, commands, counter_change, .. } = cx;
        for (number, job_input) in jobs {
            let job = self.numbers.next_job_id();
            self.jobs.insert(job, JobOwner::Upload(number));
            out.push(Effect::Compute { job, job_input });
        }
        for command in commands {
            self.send_command(Command::Tiering(command).encode());
        }
        if let Some(change) = counter_change {
            let command = CounterCommand { origin: self.numbers.next_origin(), change };
            let deadline = self.now.mono + self.config.settings.request_timeout;
            let command = Command::Tiering(TieringCommand::Counter(command));
            self.cluster.commands.submit(&command, Purpose::Counter, self.now.mono, deadline);
        }
        result
    }

    /// Starts the store's requests, and repeats the reads whose downloads have ended. Returns whether there were any.
    pub(super) fn settle_tiering(&mut self, out: &mut Effects) -> bool {
        // Reads come first, because they claim what they need before anything is evicted.
        let mut woken = self.tiering.take_woken();
        if woken.is_empty() {
            self.with_tiering(out, Tiering::run);
            woken = self.tiering.take_woken();
        }
        for group in &woken {
            self.wake_fetches(*group, out);
            for (waiter, search) in self.searches.remove(group).unwrap_or_default() {
                let outcome = self.find(*group, waiter, search, out);
                self.resume(waiter, outcome, out);
            }
        }
        !woken.is_empty()
    }

    /// Reads batches of a partition.
    pub(super) fn read(
        &mut self,
        group: RaftGroupId,
        waiter: Waiter,
        mut fetch: Fetch,
        committed: bool,
        out: &mut Effects,
    ) -> Outcome {
        let log = self.replicas.get(group).map(|replica| &replica.machine.log);
        if log.is_some_and(|log| log.is_remote(fetch.from)) {
            if let Some(read) = fetch.without_batches() {
                return Outcome::Read(read, Vec::new());
            }
            match self.with_tiering(out, |tiering, cx| tiering.read(group, fetch, committed, cx)) {
                Ok(Tier::Remote(Fetched { batches, aborted })) => return Outcome::Read(Read::Ready(batches), aborted),
                Ok(Tier::Local(from)) => fetch.from = from,
                Err(Miss::Failed) if self.config.mutants.planted(Mutant::StoreErrorOutOfRange) => {}
                Err(miss) => return Outcome::Remote(miss),
            }
        }
        let Some(replica) = self.replicas.read(group) else { return Outcome::PartitionGone };
        replica.serves_as_follower |= !replica.raft.leading();
        let Fetch { from, below, max_bytes, at_least_one } = fetch;
        let (read, aborted) = match committed {
            true => replica.machine.log.read_committed(from, below, max_bytes, at_least_one),
            false => (replica.machine.log.read(from, below, max_bytes, at_least_one), Vec::new()),
        };
        let read = match read {
            Read::Ready(mut records) if self.config.mutants.planted(Mutant::FetchPastWatermark) => {
                records.extend(replica.uncommitted());
                Read::Ready(records)
            }
            Read::AtEnd if self.config.mutants.planted(Mutant::FetchPastWatermark) => {
                Read::Ready(replica.uncommitted())
            }
            read => read,
        };
        if let Read::Pending(read) = read {
            self.reads.insert((group, read), waiter);
        }
        Outcome::Read(read, aborted)
    }

    /// Searches a partition by timestamp. After [`Miss::Loading`], the waiter later gets the outcome of another attempt.
    pub(super) fn find(
        &mut self,
        group: RaftGroupId,
        waiter: Waiter,
        mut search: Search,
        out: &mut Effects,
    ) -> Outcome {
        let Some(log) = self.replicas.get(group).map(|replica| &replica.machine.log) else {
            return Outcome::PartitionGone;
        };
        let (Search::Since(from, _) | Search::MaxTimestamp(from)) = &mut search;
        *from = log.log_start().max(*from);
        if log.is_remote(*from) {
            match self.with_tiering(out, |tiering, cx| tiering.find(group, search, cx)) {
                Ok(Tier::Remote(candidate)) => return Outcome::Found(Lookup::Found(candidate)),
                // The local search starts at the first local segment.
                Ok(Tier::Local(_)) => {}
                Err(miss) => {
                    if miss == Miss::Loading {
                        self.searches.entry(group).or_default().push((waiter, search));
                    }
                    return Outcome::Remote(miss);
                }
            }
        }
        let log = &mut self.replicas.read(group).expect("the replica exists").machine.log;
        let found = match search {
            Search::Since(from, at_least) => log.find_timestamp(from, at_least),
            Search::MaxTimestamp(from) => log.find_max_timestamp_from(from),
        };
        if let Lookup::Pending(read) = found {
            self.reads.insert((group, read), waiter);
        }
        Outcome::Found(found)
    }
}
