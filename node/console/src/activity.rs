//! Measures the lag of groups and the growth of topics, for pages and periodically for their charts.

use std::time::{Duration, Instant};

use tidelog_client::{ErrorCode, Failure, GroupType, Topic};

use super::history::{History, Sample, Subject};
use super::kafka::{ByPartition, Client, GroupProgress, Pool, Watermarks, total};
use super::problem::Problem;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval grows in proportion once a round reads more offsets than this, which bounds the load on the brokers.
const OFFSETS_PER_INTERVAL: usize = 2_500;

/// Bounds the work of one measurement of groups.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) groups_per_round_trip: usize,
    /// No further group is read after this many committed offsets.
    offsets_max: usize,
}

impl Budget {
    /// For the rows of one page, and for the charts.
    pub(super) const PAGE: Self = Self { groups_per_round_trip: 5, offsets_max: 20_000 };
    /// For a page that needs every group of the cluster.
    pub(super) const ALL: Self = Self { groups_per_round_trip: 20, offsets_max: 500_000 };
}

/// Returns `None` if the lag in any partition is unknown.
pub(super) fn group_sample(progress: &GroupProgress, logs: &Watermarks) -> Option<Sample> {
    let mut sample = Sample { at: Instant::now(), offsets: 0, partitions: progress.offsets.len(), lag: 0 };
    for partition in progress.partitions() {
        sample.offsets = sample.offsets.saturating_add(*progress.offsets.get(partition)?);
        sample.lag = sample.lag.saturating_add(progress.lag(partition, logs)?);
    }
    Some(sample)
}

pub(super) fn topic_sample(topic: &Topic, ends: &ByPartition<i64>) -> Option<Sample> {
    Some(Sample { at: Instant::now(), offsets: total(ends, topic)?, partitions: topic.partitions.len(), lag: 0 })
}

/// Returns whether a failure concerns more than one group. Each further round trip could then wait for the same
/// unreachable coordinator.
pub(super) fn ends_measurement(failure: &Failure) -> bool {
    !failure.is_unauthorized() && !matches!(failure, Failure::Definite { error: ErrorCode::GroupIdNotFound, .. })
}

/// Returns the progress of each group, or `None` if it cannot be read or the groups before it have used up the budget.
pub(super) async fn read_progress(
    client: &mut Client<'_>,
    groups: &[(&str, GroupType)],
    budget: Budget,
) -> Vec<Option<GroupProgress>> {
    let mut committed: Vec<Option<GroupProgress>> = Vec::new();
    let mut offsets = 0;
    for some in groups.chunks(budget.groups_per_round_trip) {
        let results = client.progress(some).await;
        let has_failed = results.iter().any(|result| result.as_ref().is_err_and(ends_measurement));
        offsets += results.iter().flatten().map(|it| it.offsets.len()).sum::<usize>();
        committed.extend(results.into_iter().map(Result::ok));
        if has_failed || offsets >= budget.offsets_max {
            break;
        }
    }
    committed.resize(groups.len(), None);
    committed
}

/// Returns a sample for each group whose progress and end offsets can be read.
pub(super) async fn measure_groups(
    client: &mut Client<'_>,
    groups: &[(&str, GroupType)],
    budget: Budget,
) -> Result<Vec<Option<Sample>>, Problem> {
    let committed = read_progress(client, groups, budget).await;
    let partitions =
        committed.iter().flatten().flat_map(GroupProgress::partitions).map(|key| (key.clone(), ())).collect();
    let topics = client.locate(&partitions).await?;
    let logs = client.watermarks(&topics).await;
    Ok(committed.iter().map(|offsets| group_sample(offsets.as_ref()?, &logs)).collect())
}

/// Samples the watched subjects, and returns the pause before the next round. If there are none, it sends no request.
pub(super) async fn sample_watched(clients: &Pool, history: &History) -> Duration {
    clients.close_unused();
    // A failed round adds no samples. The pages show why the cluster cannot be read.
    let samples = sample(clients, &history.watched(Instant::now())).await.unwrap_or_default();
    let offsets = samples.iter().filter_map(|(_, sample)| *sample).map(|sample| sample.partitions).sum::<usize>();
    samples.into_iter().for_each(|(subject, sample)| history.add(&subject, sample));
    INTERVAL.mul_f64((offsets as f64 / OFFSETS_PER_INTERVAL as f64).max(1.0))
}

async fn sample(clients: &Pool, subjects: &[Subject]) -> Result<Vec<(Subject, Option<Sample>)>, Problem> {
    if subjects.is_empty() || clients.was_rejected() {
        return Ok(Vec::new());
    }
    let (mut topics, mut groups) = (Vec::new(), Vec::new());
    for subject in subjects {
        match subject {
            Subject::Topic(name) => topics.push(name.clone()),
            Subject::Group(name, group_type) => groups.push((name.as_str(), *group_type)),
        }
    }
    let mut client = clients.lease().await?;
    let of_groups = measure_groups(&mut client, &groups, Budget::PAGE).await?;
    let of_groups = groups.iter().map(|&(name, group_type)| Subject::Group(name.to_owned(), group_type)).zip(of_groups);
    let topics = client.topics(Some(topics)).await?;
    let ends = client.watermarks(&topics).await.ends;
    Ok(of_groups.chain(topics.iter().map(|it| (Subject::Topic(it.name.clone()), topic_sample(it, &ends)))).collect())
}
