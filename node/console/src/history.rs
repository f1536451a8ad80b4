//! The recent lag and offsets of the groups and topics that have been viewed, in memory.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use tidelog_client::GroupType;

/// How long samples are kept, and how long a subject is sampled after it was last viewed.
const WINDOW: Duration = Duration::from_secs(15 * 60);
/// Page views add samples too. Samples that are closer than this would give noisy rates.
const SPACING_MIN: Duration = Duration::from_secs(2);
const SUBJECTS_MAX: usize = 200;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    Topic(String),
    Group(String, GroupType),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    /// The sum of a topic's end offsets, or of a group's committed offsets.
    pub(super) offsets: i64,
    /// The number of partitions in that sum.
    pub(super) partitions: usize,
    pub(super) lag: i64,
}

/// Values over time, oldest first.
pub(super) type Points = Vec<(Instant, f64)>;

struct Series {
    viewed: Instant,
    samples: VecDeque<Sample>,
}

#[derive(Default)]
pub(super) struct History(RefCell<BTreeMap<Subject, Series>>);

impl History {
    /// Notes that a page shows the subject, and adds what the page has measured.
    pub(super) fn view(&self, subject: &Subject, sample: Option<Sample>) {
        let viewed = Instant::now();
        self.0.borrow_mut().entry(subject.clone()).or_insert(Series { viewed, samples: VecDeque::new() }).viewed =
            viewed;
        self.add(subject, sample);
    }

    pub(super) fn add(&self, subject: &Subject, sample: Option<Sample>) {
        let mut all = self.0.borrow_mut();
        let (Some(Series { samples, .. }), Some(sample)) = (all.get_mut(subject), sample) else { return };
        if samples.back().is_none_or(|last| sample.at >= last.at + SPACING_MIN) {
            samples.retain(|old| old.at + WINDOW > sample.at);
            samples.push_back(sample);
        }
    }

    /// Returns the subjects to sample, the most recently viewed first, and forgets the others.
    pub(super) fn watched(&self, now: Instant) -> Vec<Subject> {
        let mut all: Vec<_> = self.0.take().into_iter().filter(|(_, series)| series.viewed + WINDOW > now).collect();
        all.sort_by_key(|(_, series)| Reverse(series.viewed));
        all.truncate(SUBJECTS_MAX);
        let subjects = all.iter().map(|(subject, _)| subject.clone()).collect();
        self.0.replace(all.into_iter().collect());
        subjects
    }

    fn samples(&self, subject: &Subject) -> Vec<Sample> {
        self.0.borrow().get(subject).map(|series| series.samples.iter().copied().collect()).unwrap_or_default()
    }

    pub(super) fn lags(&self, subject: &Subject) -> Points {
        self.samples(subject).iter().map(|sample| (sample.at, sample.lag as f64)).collect()
    }

    /// Returns offsets per second. It omits the jumps from new partitions, rewound offsets and recreated topics.
    pub(super) fn rates(&self, subject: &Subject) -> Points {
        self.samples(subject).windows(2).filter_map(|pair| Some((pair[1].at, rate(pair[0], pair[1])?))).collect()
    }
}

fn rate(old: Sample, new: Sample) -> Option<f64> {
    let is_comparable = old.partitions == new.partitions && old.offsets <= new.offsets;
    is_comparable.then(|| (new.offsets - old.offsets) as f64 / (new.at - old.at).as_secs_f64())
}

/// The latest sample and rate of each row of a list that is sorted by rate. Such a list can have far more rows than
/// [`History`] samples, so each load of the list measures them all.
#[derive(Default)]
pub(super) struct ListRates(RefCell<BTreeMap<Subject, (Sample, Option<f64>)>>);

impl ListRates {
    /// Returns the offsets per second since the previous load, if there was one.
    pub(super) fn update(&self, subject: Subject, sample: Option<Sample>) -> Option<f64> {
        let sample = sample?;
        let mut all = self.0.borrow_mut();
        let entry = all.entry(subject).or_insert((sample, None));
        if sample.at >= entry.0.at + SPACING_MIN {
            *entry = (sample, rate(entry.0, sample));
        }
        entry.1
    }

    pub(super) fn expire(&self, now: Instant) {
        self.0.borrow_mut().retain(|_, (sample, _)| sample.at + WINDOW > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_skip_rewinds_and_a_subject_is_forgotten_once_it_is_not_viewed() {
        let history = History::default();
        let subject = Subject::Group("g".to_owned(), GroupType::Classic);
        let start = Instant::now();
        for (seconds, offsets) in [(0, 0), (1, 7), (5, 50), (10, 0), (15, 100)] {
            let at = start + Duration::from_secs(seconds);
            history.view(&subject, Some(Sample { at, offsets, partitions: 1, lag: 0 }));
        }
        assert_eq!(history.rates(&subject).iter().map(|point| point.1).collect::<Vec<_>>(), [10.0, 20.0]);
        assert_eq!(history.watched(start).len(), 1);
        assert_eq!(history.watched(Instant::now() + WINDOW), []);
        assert_eq!(history.lags(&subject), []);
    }

    #[test]
    fn list_rate_is_that_since_the_previous_load() {
        let rates = ListRates::default();
        let start = Instant::now();
        let load = |(seconds, offsets): (u64, i64)| {
            let sample = Sample { at: start + Duration::from_secs(seconds), offsets, partitions: 1, lag: 0 };
            rates.update(Subject::Topic("t".to_owned()), Some(sample))
        };
        assert_eq!([(0, 0), (5, 50), (6, 500), (10, 550)].map(load), [None, Some(10.0), Some(10.0), Some(100.0)]);
        rates.expire(start + WINDOW + Duration::from_secs(10));
        assert_eq!(load((20, 600)), None);
    }
}
