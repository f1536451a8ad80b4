//! The load of a producer: when its records are due, and which keys they have.

use super::cluster::Topic;
use super::error::{Invalid, LabError};
use super::section::Section;
use super::values::{self, HOUR};
use crate::scenario::SECOND;

const RATE_MAX: i64 = 100_000;
const KEYS_MAX: i64 = 100_000;

/// The rate of a producer over time. Times are in microseconds since the start of the experiment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// Records per second, outside of bursts.
    pub(crate) rate: u64,
    pub(crate) burst: Option<Burst>,
}

/// The periods in which a producer has another rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Burst {
    pub(crate) rate: u64,
    at: u64,
    lasts: u64,
    /// The time from one start to the next, which is `u64::MAX` for a single burst.
    every: u64,
}

/// The keys of a producer's records. The frequency of the `n`th is proportional to `1 / n^skew` (Zipf's law).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    pub(crate) count: u64,
    /// The exponent, in thousandths.
    pub(crate) skew: u64,
}

impl Schedule {
    pub(super) fn read(section: &mut Section<'_>) -> Result<Self, LabError> {
        let rate = section.or("rate", 100, |text| values::integer(text, 1, RATE_MAX))?;
        let burst = section.item("burst").is_some().then(|| section.table("burst", Burst::read)).transpose()?;
        Ok(Self { rate, burst })
    }

    /// Returns the millionths of records that are due in the first `time` microseconds.
    fn load(self, time: u64) -> u64 {
        let Some(burst) = self.burst else { return self.rate * time };
        let since = time.saturating_sub(burst.at);
        let bursting = since / burst.every * burst.lasts + (since % burst.every).min(burst.lasts);
        self.rate * (time - bursting) + burst.rate * bursting
    }

    pub(super) fn records_in(self, duration: u64) -> u64 {
        self.load(duration).div_ceil(SECOND)
    }

    /// Returns when the record with this position is due. `phase` delays all records by that many millionths of one.
    pub(crate) fn due(self, position: u64, phase: u64) -> u64 {
        let load = position * SECOND + phase;
        if self.burst.is_none() {
            return load / self.rate;
        }
        let mut early = 0;
        let mut late = 2 * HOUR;
        while late - early > 1 {
            let middle = early.midpoint(late);
            if self.load(middle) <= load {
                early = middle;
            } else {
                late = middle;
            }
        }
        early
    }
}

impl Burst {
    fn read(section: &mut Section<'_>) -> Result<Self, LabError> {
        let rate = section.required("rate", |text| values::integer(text, 0, RATE_MAX))?;
        let lasts = section.or("for", "1s", |text| values::duration(text, 1_000, HOUR))?;
        let every = section.optional("every", |text| values::duration(text, 1_000, HOUR))?;
        if every.is_some_and(|every| every <= lasts) {
            return Err(section.error("every", "must be longer than the burst's `for`"));
        }
        let Some(at) = section.optional("at", |text| values::duration(text, 0, HOUR))?.or(every) else {
            return Err(section.missing(&["every"], section.error("", "needs `at`, `every` or both")));
        };
        Ok(Self { rate, at, lasts, every: every.unwrap_or(u64::MAX) })
    }

    /// Returns when the first burst starts.
    pub(crate) fn start(self) -> u64 {
        self.at
    }

    pub(crate) fn is_active(self, time: u64) -> bool {
        time.checked_sub(self.at).is_some_and(|since| since % self.every < self.lasts)
    }
}

impl Keys {
    pub(super) fn read(section: &mut Section<'_>, topic: &Topic) -> Result<Option<Self>, LabError> {
        let Some(count) = section.optional("keys", |text| values::integer(text, 1, KEYS_MAX))? else {
            return match section.item("skew") {
                Some(_) => Err(section.missing(&["keys"], section.error("skew", "needs `keys`, the number of keys"))),
                None => Ok(None),
            };
        };
        if topic.is_compacted {
            let problem = "cannot be used with a compacted topic, whose removed records would count as lost";
            return Err(section.error("keys", problem));
        }
        let skew = section.or("skew", 0, |text| {
            let skew = values::scaled(text, 1_000).filter(|skew| *skew <= 10_000);
            skew.ok_or_else(|| Invalid("expected an exponent from 0 to 10, such as 1.2".to_owned()))
        })?;
        Ok(Some(Self { count, skew }))
    }
}
