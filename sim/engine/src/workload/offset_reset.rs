//! A group member whose committed offset is out of range, and the check of where its client continues.
//!
//! Each round uses a new group on a topic of the plain producers. It lists the bounds of the partitions, and commits an
//! offset for each. One offset is beyond the end, or its record is then deleted. The member subscribes and polls until
//! it has fetched from every partition.
//!
//! The client must continue at the start or the end of that log, as it is configured to, and report the position that
//! it gave up. It must not move any position that is in range.

use tidelog_client::{Config, GroupConfig, OffsetSpec, Operation, Outcome};
use tidelog_properties::history::{self, Op};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::process::{OwnClient, Process, Workload};
use super::program::{Program, client_config, config_for_incarnation};
use super::shared_topics::plain_topic;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::Tuning;

/// The client id, and the prefix of the groups.
pub(super) const CLIENT_ID: &str = "lagging";
/// No partition of a run grows by this many records.
const FAR: i64 = 1_000_000;
/// The longest pause between two rounds, in microseconds.
const PAUSE_MAX: u64 = 2 * SECOND;

/// Creates the member, if the run has one.
pub(super) fn program(scenario: &Scenario, tuning: &Tuning) -> Option<Box<dyn Program>> {
    if !scenario.variations.offset_resets {
        return None;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::PAIRS, 2]);
    let member = LaggingMember {
        topic: plain_topic(scenario)?,
        offsets_expire: scenario.groups.iter().any(|group| group.kept > 0),
        config: tuning.apply(client_config(scenario, CLIENT_ID, &mut rng)),
        rng,
        rounds: 0,
        next_round_at: 0,
    };
    Some(Workload::new("lagging group member", member.config.clone(), member, LaggingMember::run).until_drained())
}

/// The observations of a round in one partition.
#[derive(Clone, Debug, Default)]
struct Observed {
    /// The log start offset and the high watermark before the commit, and both again after the polls.
    bounds: Vec<i64>,
    committed: i64,
    /// The first position that the client gave up.
    abandoned: Option<i64>,
    /// The offset of the first successful fetch.
    resumed: Option<i64>,
}

impl Observed {
    /// Returns what the client should have done, unless it did that.
    fn check(&self, reset: OffsetSpec, offsets_expire: bool) -> Option<String> {
        let (&[start, end, later_start, later_end], committed) = (&self.bounds[..], self.committed) else {
            return None;
        };
        let resumed = self.resumed?;
        let has_reported = self.abandoned == Some(committed);
        if resumed == committed || (offsets_expire && !has_reported) {
            return None;
        }
        if (later_start..=end).contains(&committed) {
            return Some(format!("it continues at its committed offset {committed}, which is in range"));
        }
        let (name, range) = match reset {
            OffsetSpec::Earliest => ("start", start..=later_start),
            _ => ("end", end..=later_end),
        };
        if !range.contains(&resumed) {
            return Some(format!("it continues at the {name} of the log, from {} to {}", range.start(), range.end()));
        }
        (!has_reported).then(|| format!("it reports that it gave up offset {committed}"))
    }
}

struct LaggingMember {
    topic: String,
    /// Whether a committed offset may expire before the member reads it.
    offsets_expire: bool,
    config: Config,
    rng: Rng,
    rounds: u64,
    next_round_at: u64,
}

impl LaggingMember {
    async fn run(&mut self, process: Process) {
        process.waits_for(format!("a round with an offset of {} that is out of range", self.topic));
        loop {
            process.rest_until(self.next_round_at).await;
            if process.is_draining() {
                return;
            }
            let Some(count) = process.shared(|shared| shared.topic(&self.topic).map(|topic| topic.partitions)) else {
                self.next_round_at = process.time() + PAUSE_MAX;
                continue;
            };
            self.run_round(&process, vec![Observed::default(); count as usize]).await;
            self.next_round_at = process.time() + self.rng.between(1, PAUSE_MAX);
        }
    }

    async fn run_round(&mut self, process: &Process, mut partitions: Vec<Observed>) {
        self.rounds += 1;
        let client = process.open_client(config_for_incarnation(&self.config, self.rounds));
        let [default, mut reset] =
            [(); 2].map(|()| [OffsetSpec::Earliest, OffsetSpec::Latest][self.rng.below(2) as usize]);
        if self.rng.per_mille(600) {
            client.with(|client| client.set_out_of_range_reset(reset));
        } else {
            reset = default;
        }
        let name = format!("{CLIENT_ID}-{}", self.rounds);
        let group = GroupConfig {
            session: Duration::from_secs(2),
            heartbeat: Duration::from_millis(500),
            rebalance: Duration::from_secs(2),
            reset: default,
            commits: false,
            ..GroupConfig::new(name.clone())
        };
        self.observe(process, &client, group, &mut partitions).await;
        client.close();
        for (index, observed) in (0..).zip(&partitions) {
            if observed.abandoned.is_some() && observed.resumed.is_some() {
                process.shared(|shared| shared.count_work("offset_reset", 1));
            }
            if let Some(expected) = observed.check(reset, self.offsets_expire) {
                self.report(process, &name, index, observed, expected);
            }
        }
    }

    /// Makes the calls of a round, and returns `None` as soon as one fails.
    async fn observe(
        &mut self,
        process: &Process,
        client: &OwnClient,
        group: GroupConfig,
        partitions: &mut [Observed],
    ) -> Option<()> {
        self.list_bounds(client, partitions).await?;
        let victim = self.draw_offsets(partitions);
        let positions = (0..).zip(&*partitions).map(|(index, it)| (self.topic.clone(), index, Offset(it.committed)));
        let commit = Operation::SetGroupPositions { group: group.group.clone(), positions: positions.collect() };
        client.call(commit).await.ok()?;
        if let Some((partition, before)) = victim {
            let topic = self.topic.clone();
            let op = process.history(|it| it.begin(Op::DeleteRecords { topic: topic.clone(), partition, before }));
            let result = client.call(Operation::DeleteRecords { topic, partition, before: Some(Offset(before)) }).await;
            process.history(|history| match &result {
                Ok(_) => history.end(op, history::Outcome::Done),
                Err(failure) => history.fail(op, failure),
            });
            result.ok()?;
        }
        client.call(Operation::Subscribe { topics: vec![self.topic.clone()], group }).await.ok()?;
        while partitions.iter().any(|it| it.resumed.is_none()) {
            poll(client, partitions).await?;
        }
        self.list_bounds(client, partitions).await?;
        client.call(Operation::Unsubscribe { for_good: false }).await.ok().map(drop)
    }

    async fn list_bounds(&self, client: &OwnClient, partitions: &mut [Observed]) -> Option<()> {
        for (partition, observed) in (0..).zip(partitions) {
            for at in [OffsetSpec::Earliest, OffsetSpec::Latest] {
                let list = Operation::ListOffsets { topic: self.topic.clone(), partition, at };
                if let Outcome::Offset { offset, .. } = client.call(list).await.ok()? {
                    observed.bounds.push(offset.map_or(0, |offset| offset.0));
                }
            }
        }
        Some(())
    }

    /// Draws the offsets to commit. Returns the partition whose records must be deleted, and the offset before which.
    fn draw_offsets(&mut self, partitions: &mut [Observed]) -> Option<(i32, i64)> {
        let victim = self.rng.below(partitions.len() as u64) as i32;
        let mut deletion = None;
        for (partition, observed) in (0..).zip(partitions) {
            let (start, end) = (observed.bounds[0], observed.bounds[1]);
            observed.committed = start + self.rng.between(0, start.abs_diff(end)) as i64;
            if partition == victim && start < end && self.rng.per_mille(600) {
                observed.committed = (start + self.rng.below(3) as i64).min(end - 1);
                deletion = Some((partition, observed.committed + 1));
            } else if partition == victim {
                observed.committed = end + FAR;
            }
        }
        deletion
    }

    fn report(&self, process: &Process, group: &str, index: i32, observed: &Observed, expected: String) {
        let Observed { committed, abandoned, resumed, .. } = observed;
        let resumed = resumed.unwrap_or_default();
        let message = format!(
            "A member of {group} whose committed offset of {}-{index} was {committed} continued at offset {resumed}.",
            self.topic
        );
        let reported = abandoned.map_or("no position".to_owned(), |position| format!("offset {position}"));
        let details = Details::new(expected, format!("it continues at {resumed}, and reports {reported} as given up"))
            .about([Subject::Partition(self.topic.clone(), index), Subject::ConsumerGroup(group.to_owned())])
            .fact(Fact::new(process.time(), &message));
        process.history(|history| history.report(DetailedViolation::new("wrong-reset", message, details)));
    }
}

/// Polls once, and notes where the client has continued and which positions it has given up.
async fn poll(client: &OwnClient, partitions: &mut [Observed]) -> Option<()> {
    let outcome = client.call(Operation::Poll { max_records: 20, max_wait: Duration::from_millis(200) }).await.ok()?;
    for ((_, partition), position) in client.with(|client| client.take_abandoned_positions()) {
        if let Some(observed) = partitions.get_mut(partition as usize) {
            observed.abandoned.get_or_insert(position.0);
        }
    }
    if let Outcome::Polled { records, progress } = outcome {
        for at in progress.iter().filter(|at| at.high_watermark.is_some()) {
            let first = records.iter().find(|record| record.partition == at.partition);
            if let Some(observed) = partitions.get_mut(at.partition as usize) {
                observed.resumed.get_or_insert(first.map_or(at.position, |record| record.offset).0);
            }
        }
    }
    Some(())
}
