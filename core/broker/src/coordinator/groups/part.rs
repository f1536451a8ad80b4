//! What a leader proposes to a partition of `__consumer_offsets`: parts, each a guard and a batch of records of one group.
//!
//! A part is judged when it is applied, in its place among the others, and by the fold alone: so it comes to the same on every replica,
//! whatever became of the leader that proposed it. One that is refused leaves no trace, and has no offset.

use bytes::Bytes;
use prost::Message as _;

use super::records::Record;
use crate::halt::{Unreadable, whole};
use crate::id::Index;
use crate::kafka::batch::{Batch, Builder, Check, views};
use crate::time::Timestamp;

const VERSION: u32 = 1;

/// Which part of which entry made something what it is: no other did.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Seen {
    pub(crate) index: Index,
    pub(crate) part: u32,
}

/// Who speaks for a member: the id that its coordinator gave it, and the name that a static member (KIP-345) gives itself.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Identity {
    /// Empty of one that has none yet, or is no member.
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
}

/// What must be so when a part is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Guard {
    /// This member may commit positions in the generation that it knows; or nobody is a member, if it is none and knows -1.
    Commit { who: Identity, generation: i32 },
    /// The group is what this part made it (none: there is no such group), and becomes another generation or gets its assignment. Whether
    /// the leader of the generation has yet to assign.
    Membership { from: Option<Seen>, awaits_sync: bool },
    /// The group, and the positions that the records remove, are what these parts made them: nothing happened since somebody looked. Whether
    /// these are `all` its positions.
    Unchanged { generation: Option<Seen>, positions: Vec<Seen>, all: bool },
}

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) group: String,
    pub(crate) guard: Guard,
    /// One batch, uncompressed, without a producer.
    pub(crate) batch: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireParts {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    parts: Vec<WirePart>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WirePart {
    #[prost(string, tag = "1")]
    group: String,
    /// 1: a commit; 2: another generation; 3: nothing has changed.
    #[prost(uint32, tag = "2")]
    guard: u32,
    #[prost(string, tag = "3")]
    member: String,
    #[prost(string, optional, tag = "4")]
    instance: Option<String>,
    #[prost(sint32, tag = "5")]
    generation: i32,
    #[prost(message, optional, tag = "6")]
    from: Option<WireSeen>,
    #[prost(bool, tag = "7")]
    awaits_sync: bool,
    #[prost(message, repeated, tag = "8")]
    positions: Vec<WireSeen>,
    #[prost(bool, tag = "9")]
    all: bool,
    #[prost(bytes = "bytes", tag = "10")]
    batch: Bytes,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct WireSeen {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint32, tag = "2")]
    part: u32,
}

impl From<Seen> for WireSeen {
    fn from(seen: Seen) -> Self {
        Self { index: seen.index.0, part: seen.part }
    }
}

impl From<WireSeen> for Seen {
    fn from(wire: WireSeen) -> Self {
        Self { index: Index(wire.index), part: wire.part }
    }
}

impl Part {
    /// Of these records, of which there is at least one, all of the group.
    pub(crate) fn new(group: String, guard: Guard, records: &[Record], now: Timestamp) -> Self {
        let mut batch = Builder::new();
        for record in records {
            batch.push(now, Some(&record.key()), record.value().as_deref(), &[]);
        }
        Self { group, guard, batch: batch.build() }
    }

    /// The batch, and what it holds. None if it is no batch of records, which no leader proposes.
    pub(super) fn read(&self) -> Option<(Batch, Vec<Record>)> {
        let batch = Batch::parse(self.batch.clone()).ok()?;
        let mut records = Vec::new();
        for view in views(self.batch.clone(), Check::Header) {
            for record in view.ok()?.records().ok()? {
                records.push(Record::read(&record.key?, record.value.as_ref()).ok()?);
            }
        }
        Some((batch, records))
    }

    /// The data of an entry.
    pub(crate) fn encode(parts: &[&Self]) -> Bytes {
        let parts = parts.iter().map(|part| {
            let wire = WirePart { group: part.group.clone(), batch: part.batch.clone(), ..WirePart::default() };
            match &part.guard {
                Guard::Commit { who: Identity { member, instance }, generation } => {
                    let (member, instance) = (member.clone(), instance.clone());
                    WirePart { guard: 1, member, instance, generation: *generation, ..wire }
                }
                Guard::Membership { from, awaits_sync } => {
                    WirePart { guard: 2, from: from.map(WireSeen::from), awaits_sync: *awaits_sync, ..wire }
                }
                Guard::Unchanged { generation, positions, all } => {
                    let positions = positions.iter().copied().map(WireSeen::from).collect();
                    WirePart { guard: 3, from: generation.map(WireSeen::from), positions, all: *all, ..wire }
                }
            }
        });
        WireParts { version: VERSION, parts: parts.collect() }.encode_to_vec().into()
    }

    /// The inverse of [`Part::encode`].
    ///
    /// # Errors
    ///
    /// If it is of another version, or says what this one does not know.
    pub(crate) fn decode(data: Bytes) -> Result<Vec<Self>, Unreadable> {
        let wire: WireParts = whole(data)?;
        Unreadable::version(wire.version, VERSION)?;
        let part = |part: WirePart| {
            let from = part.from.map(Seen::from);
            let guard = match part.guard {
                1 => Guard::Commit {
                    who: Identity { member: part.member, instance: part.instance },
                    generation: part.generation,
                },
                2 => Guard::Membership { from, awaits_sync: part.awaits_sync },
                3 => Guard::Unchanged {
                    generation: from,
                    positions: part.positions.into_iter().map(Seen::from).collect(),
                    all: part.all,
                },
                other => return Err(Unreadable::Newer(format!("a part is guarded in a way {other}"))),
            };
            Ok(Self { group: part.group, guard, batch: part.batch })
        };
        wire.parts.into_iter().map(part).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_come_back() {
        let records = [Record::Group { group: "g".into(), value: None }];
        let seen = Seen { index: Index(7), part: 2 };
        let who = Identity { member: "m".into(), instance: Some("i".into()) };
        let guards = [
            Guard::Commit { who, generation: 3 },
            Guard::Commit { who: Identity::default(), generation: -1 },
            Guard::Membership { from: None, awaits_sync: true },
            Guard::Membership { from: Some(seen), awaits_sync: false },
            Guard::Unchanged { generation: None, positions: vec![seen], all: true },
        ];
        let parts: Vec<Part> =
            guards.into_iter().map(|guard| Part::new("g".into(), guard, &records, Timestamp(5))).collect();
        assert_eq!(Part::decode(Part::encode(&parts.iter().collect::<Vec<_>>())).ok(), Some(parts.clone()));
        assert_eq!(parts[0].read().map(|read| read.1), Some(records.to_vec()));
    }
}
