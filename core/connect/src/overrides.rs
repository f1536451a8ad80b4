//! What somebody wants of the Kafka clients of tasks: `producer.` and `consumer.` in the settings of a worker, and for one connector `producer.override.` and
//! `consumer.override.` (KIP-458).

use std::collections::BTreeMap;

use super::settings::Settings;
use crate::client::{self, Position};
use crate::time::Duration;

/// Numbers that are heeded, with their bounds.
const NUMBERS: [(&str, u64, u64); 8] = [
    ("producer.batch.size", 1, 8 * 1024 * 1024),
    ("producer.linger.ms", 0, 60_000),
    ("consumer.fetch.max.bytes", 1024, 64 * 1024 * 1024),
    ("consumer.fetch.max.wait.ms", 0, 20_000),
    ("consumer.fetch.min.bytes", 1, 64 * 1024 * 1024),
    ("consumer.max.partition.fetch.bytes", 1024, 64 * 1024 * 1024),
    ("consumer.max.poll.records", 1, 1_000_000),
    ("consumer.session.timeout.ms", 1_000, 1_800_000),
];
/// Where a sink begins in partitions that its group does not know.
const RESET: &str = "consumer.auto.offset.reset";
/// Words that say what is so anyway. With others records would go another way than somebody wants.
const GIVEN: [(&str, &[&str]); 6] = [
    ("producer.acks", &["all", "-1"]),
    ("producer.compression.type", &["none"]),
    ("producer.enable.idempotence", &["true"]),
    ("producer.security.protocol", &["PLAINTEXT"]),
    ("consumer.isolation.level", &["read_uncommitted"]),
    ("consumer.security.protocol", &["PLAINTEXT"]),
];

/// See the module.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Overrides {
    numbers: BTreeMap<&'static str, u64>,
    reset: Option<Position>,
}

impl Overrides {
    /// What settings say, where `infix` stands behind `producer.` and `consumer.`; and the keys of those that say nothing here.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub(super) fn read(settings: &Settings, infix: &str) -> Result<(Self, Vec<String>), String> {
        let (mut read, mut unknown) = (Self::default(), Vec::new());
        for (key, value) in settings.all().filter(|(_, value)| !value.is_empty()) {
            let side = ["producer.", "consumer."].into_iter().find(|side| key.starts_with(side));
            let Some((side, rest)) = side.and_then(|side| Some((side, key[side.len()..].strip_prefix(infix)?))) else {
                continue;
            };
            let name = format!("{side}{rest}");
            if let Some((name, least, most)) = NUMBERS.iter().find(|(known, ..)| *known == name) {
                read.numbers.insert(name, settings.number(key, *least, (*least, *most))?);
            } else if name == RESET {
                read.reset = Some(match value {
                    "earliest" => Position::Earliest,
                    "latest" => Position::Latest,
                    _ => return Err(format!("{key}={value} is neither earliest nor latest: set one of them")),
                });
            } else if let Some((_, given)) = GIVEN.iter().find(|(known, _)| *known == name) {
                if !given.iter().any(|given| given.eq_ignore_ascii_case(value)) {
                    return Err(format!("{key}={value} is not here: it is {}, so leave it out", given[0]));
                }
            } else {
                unknown.push(key.to_owned());
            }
        }
        Ok((read, unknown))
    }

    /// These, and where they say nothing others.
    pub(super) fn or(mut self, others: &Self) -> Self {
        others.numbers.iter().for_each(|(name, number)| {
            self.numbers.entry(name).or_insert(*number);
        });
        self.reset = self.reset.or(others.reset);
        self
    }

    fn set<T: TryFrom<u64>>(&self, name: &str, to: &mut T) {
        let number = self.numbers.get(name).and_then(|number| T::try_from(*number).ok());
        number.into_iter().for_each(|number| *to = number);
    }

    fn millis(&self, name: &str, to: &mut Duration) {
        self.numbers.get(name).into_iter().for_each(|millis| *to = Duration::from_millis(*millis));
    }

    /// Has a client behave so.
    pub(super) fn apply(&self, client: &mut client::Config) {
        self.set("producer.batch.size", &mut client.batch_bytes);
        self.millis("producer.linger.ms", &mut client.linger);
        self.set("consumer.fetch.max.bytes", &mut client.fetch_max_bytes);
        self.millis("consumer.fetch.max.wait.ms", &mut client.fetch_max_wait);
        self.set("consumer.fetch.min.bytes", &mut client.fetch_min_bytes);
        self.set("consumer.max.partition.fetch.bytes", &mut client.fetch_partition_max_bytes);
    }

    /// Has a member of a group behave so.
    pub(super) fn apply_to_group(&self, group: &mut client::GroupConfig) {
        self.millis("consumer.session.timeout.ms", &mut group.session);
        group.heartbeat = group.heartbeat.min(Duration(group.session.0 / 3));
        self.reset.into_iter().for_each(|reset| group.reset = reset);
    }

    /// The most records that are put at a time, if so many are wanted.
    pub(super) fn portion(&self, usual: usize) -> usize {
        let mut wanted = usual;
        self.set("consumer.max.poll.records", &mut wanted);
        wanted.min(usual)
    }
}
