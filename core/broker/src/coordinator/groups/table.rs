//! The fold of a partition of `__consumer_offsets`: the generation of each group, and where it stands.
//!
//! Promises that what is refused changes nothing; that a position is bound to the topic that it was committed for, not to its name; and that
//! its records, folded from nothing, give the same groups and positions again. Sees no time but what records say.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::part::{Guard, Identity, Part, Seen};
use super::records::{CommittedOffset, GroupMetadata, Record};
use crate::halt::{Unreadable, whole};
use crate::id::Index;
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::mutants::{Mutant, Mutants};

/// The version of [`Groups::encode`].
pub(crate) const VERSION: u32 = 1;

/// A generation of a group, and what made it so.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Generation {
    pub(crate) metadata: GroupMetadata,
    pub(crate) seen: Seen,
    /// The leader of the generation has yet to assign.
    pub(crate) awaits_sync: bool,
}

/// Where a group stands in a partition, and what made it so.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Position {
    pub(crate) offset: CommittedOffset,
    pub(crate) seen: Seen,
}

/// The positions of a group, by topic and partition.
type Positions = BTreeMap<(String, i32), Position>;

/// See the module.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Groups {
    generations: BTreeMap<String, Generation>,
    positions: BTreeMap<String, Positions>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireGroups {
    #[prost(message, repeated, tag = "1")]
    records: Vec<WireRecord>,
}

/// A record that still counts, as it stands in the topic.
#[derive(Clone, PartialEq, prost::Message)]
struct WireRecord {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint32, tag = "4")]
    part: u32,
    #[prost(bool, tag = "5")]
    awaits_sync: bool,
}

impl Groups {
    /// The generation of a group, if there is one.
    pub(crate) fn generation(&self, group: &str) -> Option<&Generation> {
        self.generations.get(group)
    }

    /// All generations, by group.
    pub(crate) fn generations(&self) -> impl Iterator<Item = (&String, &Generation)> {
        self.generations.iter()
    }

    /// Every group, by name: one that only has positions, too.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let simple = self.positions.keys().filter(|group| !self.generations.contains_key(*group));
        self.generations.keys().chain(simple)
    }

    /// Whether anything is known of a group.
    pub(crate) fn knows(&self, group: &str) -> bool {
        self.generations.contains_key(group) || self.positions.contains_key(group)
    }

    /// Where a group stands in a partition.
    pub(crate) fn position(&self, group: &str, topic: &str, partition: i32) -> Option<&Position> {
        self.positions.get(group)?.get(&(topic.to_owned(), partition))
    }

    /// In how many partitions a group has a position.
    pub(crate) fn count(&self, group: &str) -> usize {
        self.positions.get(group).map_or(0, BTreeMap::len)
    }

    /// Where it stands everywhere, ascending by topic and partition.
    pub(crate) fn positions(&self, group: &str) -> impl Iterator<Item = (&str, i32, &Position)> {
        let positions = self.positions.get(group).into_iter().flatten();
        positions.map(|((topic, partition), position)| (topic.as_str(), *partition, position))
    }

    /// Judges a part in its place, and folds it in if it is accepted. Gives its batch, which gets the next offsets then.
    ///
    /// # Errors
    ///
    /// What its client is told; nothing has changed.
    pub(crate) fn apply(&mut self, part: &Part, seen: Seen, mutants: Mutants) -> Result<Batch, ErrorCode> {
        let (batch, records) = part.read().ok_or(ErrorCode::InvalidRequest)?;
        let any = mutants.planted(Mutant::CommitNotBoundToGroup);
        if !any && records.iter().any(|record| record.group() != part.group) {
            return Err(ErrorCode::InvalidRequest);
        }
        self.judge(part, &records, mutants)?;
        let awaits_sync = matches!(part.guard, Guard::Membership { awaits_sync: true, .. });
        records.into_iter().for_each(|record| self.fold(record, seen, awaits_sync));
        Ok(batch)
    }

    fn judge(&self, part: &Part, records: &[Record], mutants: Mutants) -> Result<(), ErrorCode> {
        let generation = self.generations.get(&part.group);
        let made_by = generation.map(|generation| generation.seen);
        let holds = match &part.guard {
            Guard::Commit { .. } if mutants.planted(Mutant::JudgedWhenProposed) => true,
            Guard::Commit { who, generation: known } => {
                let any = mutants.planted(Mutant::CommitAnyGeneration);
                let known = generation.filter(|_| any).map_or(*known, |generation| generation.metadata.generation);
                return judge_commit(generation, who, known);
            }
            Guard::Membership { from, .. } => made_by == *from,
            Guard::Unchanged { generation, positions, all } => {
                let complete = !all || self.count(&part.group) == positions.len();
                made_by == *generation && complete && self.are_unchanged(&part.group, records, positions)
            }
        };
        if holds { Ok(()) } else { Err(ErrorCode::NotCoordinator) }
    }

    /// Whether the positions that records remove are what these parts made them.
    fn are_unchanged(&self, group: &str, records: &[Record], positions: &[Seen]) -> bool {
        let removed = records.iter().filter_map(|record| match record {
            Record::Offset { topic, partition, .. } => Some(self.position(group, topic, *partition)),
            Record::Group { .. } => None,
        });
        removed.map(|position| position.map(|position| position.seen)).eq(positions.iter().copied().map(Some))
    }

    fn fold(&mut self, record: Record, seen: Seen, awaits_sync: bool) {
        match record {
            Record::Group { group, value: Some(metadata) } => {
                self.generations.insert(group, Generation { metadata, seen, awaits_sync });
            }
            Record::Group { group, value: None } => drop(self.generations.remove(&group)),
            Record::Offset { group, topic, partition, value: Some(offset) } => {
                self.positions.entry(group).or_default().insert((topic, partition), Position { offset, seen });
            }
            Record::Offset { group, topic, partition, value: None } => {
                if let Some(positions) = self.positions.get_mut(&group) {
                    positions.remove(&(topic, partition));
                    if positions.is_empty() {
                        self.positions.remove(&group);
                    }
                }
            }
        }
    }

    /// All of it, for a checkpoint.
    pub(crate) fn encode(&self) -> Bytes {
        let wire = |record: Record, seen: Seen, awaits_sync| WireRecord {
            key: record.key(),
            value: record.value().unwrap_or_default(),
            index: seen.index.0,
            part: seen.part,
            awaits_sync,
        };
        let generations = self.generations.iter().map(|(group, Generation { metadata, seen, awaits_sync })| {
            wire(Record::Group { group: group.clone(), value: Some(metadata.clone()) }, *seen, *awaits_sync)
        });
        let positions = self.positions.iter().flat_map(|(group, positions)| {
            positions.iter().map(move |((topic, partition), Position { offset, seen })| {
                let value = Some(offset.clone());
                let (group, topic) = (group.clone(), topic.clone());
                wire(Record::Offset { group, topic, partition: *partition, value }, *seen, false)
            })
        });
        WireGroups { records: generations.chain(positions).collect() }.encode_to_vec().into()
    }

    /// The inverse of [`Groups::encode`].
    ///
    /// # Errors
    ///
    /// If it is none.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Unreadable> {
        let wire: WireGroups = whole(bytes)?;
        let mut groups = Self::default();
        for record in wire.records {
            let seen = Seen { index: Index(record.index), part: record.part };
            let awaits_sync = record.awaits_sync;
            let record = Record::read(&record.key, Some(&record.value)).map_err(Unreadable::malformed)?;
            groups.fold(record, seen, awaits_sync);
        }
        Ok(groups)
    }
}

/// Whether a member of the generation that it knows may commit, or a consumer that is no member.
pub(crate) fn judge_commit(generation: Option<&Generation>, who: &Identity, known: i32) -> Result<(), ErrorCode> {
    let Some(Generation { metadata, awaits_sync, .. }) = generation else {
        return if known < 0 { Ok(()) } else { Err(ErrorCode::IllegalGeneration) };
    };
    if known < 0 && metadata.members.is_empty() {
        // A consumer that assigns itself.
        return Ok(());
    }
    if known < 0 && *who == Identity::default() {
        // Where members share the partitions, it would take them back.
        return Err(ErrorCode::UnknownMemberId);
    }
    let names = metadata.members.iter().map(|member| (member.id.as_str(), member.instance.as_deref()));
    judge_identity(names, who)?;
    if metadata.generation != known {
        return Err(ErrorCode::IllegalGeneration);
    }
    // It has no assignment yet, so nothing of this generation to commit.
    if *awaits_sync { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
}

/// Whether somebody is one of the members, given as id and instance. A static member that another took the place of is fenced.
pub(crate) fn judge_identity<'a>(
    mut members: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
    who: &Identity,
) -> Result<(), ErrorCode> {
    if let Some(instance) = who.instance.as_deref() {
        let now = members.clone().find(|member| member.1 == Some(instance)).ok_or(ErrorCode::UnknownMemberId)?;
        if now.0 != who.member {
            return Err(ErrorCode::FencedInstanceId);
        }
    }
    if members.any(|member| member.0 == who.member) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::records::GroupMember;
    use super::*;
    use crate::id::TopicId;
    use crate::time::Timestamp;

    fn offset(at: i64) -> Record {
        let value = CommittedOffset {
            offset: at,
            leader_epoch: -1,
            metadata: String::new(),
            committed_at: Timestamp(1),
            expires_at: None,
            topic: TopicId([1; 16]),
        };
        Record::Offset { group: "g".into(), topic: "t".into(), partition: 0, value: Some(value) }
    }

    fn generation(number: i32, members: &[&str]) -> Record {
        generation_of("g", number, members)
    }

    fn generation_of(group: &str, number: i32, members: &[&str]) -> Record {
        let member = |id: &&str| GroupMember {
            id: (*id).to_owned(),
            instance: None,
            client_id: String::new(),
            client_host: String::new(),
            rebalance_timeout_ms: 1,
            session_timeout_ms: 1,
            subscription: Bytes::new(),
            assignment: Bytes::new(),
        };
        let metadata = GroupMetadata {
            protocol_type: "consumer".into(),
            generation: number,
            protocol: None,
            leader: None,
            since: Timestamp(1),
            members: members.iter().map(member).collect(),
        };
        Record::Group { group: group.to_owned(), value: Some(metadata) }
    }

    /// Applies one part as an entry of its own.
    fn apply(groups: &mut Groups, index: u64, guard: Guard, record: Record) -> Result<(), ErrorCode> {
        let part = Part::new("g".into(), guard, &[record], Timestamp(1));
        let before = groups.clone();
        let applied = groups.apply(&part, Seen { index: Index(index), part: 0 }, Mutants::default()).map(drop);
        assert!(applied.is_ok() || *groups == before, "what is refused changes nothing");
        applied
    }

    fn commit(member: &str, generation: i32) -> Guard {
        Guard::Commit { who: Identity { member: member.to_owned(), instance: None }, generation }
    }

    const MEMBERS: [&str; 4] = ["m0", "m1", "m2", "m3"];

    /// A change as a client or a coordinator may ask for it, with what it knows of the state: the newest, or something older.
    #[derive(Clone, Debug)]
    enum Change {
        Commit { member: u8, generation: i32, partition: i32, offset: i64 },
        Begin { members: u8, stale: bool },
        Assign { stale: bool },
        Forget { partition: i32, stale: bool },
        Delete { stale: bool },
    }

    #[derive(Default)]
    struct Model {
        /// How many members its generation has, its number, and whether it is assigned.
        running: Option<(u8, i32, bool)>,
        positions: BTreeMap<i32, i64>,
    }

    fn change() -> impl Strategy<Value = Change> {
        let commit = (0..4_u8, -1..5_i32, 0..3_i32, 0..99_i64);
        prop_oneof![
            4 => commit.prop_map(|(member, generation, partition, offset)| {
                Change::Commit { member, generation, partition, offset }
            }),
            2 => (0..4_u8, any::<bool>()).prop_map(|(members, stale)| Change::Begin { members, stale }),
            2 => any::<bool>().prop_map(|stale| Change::Assign { stale }),
            1 => (0..3_i32, any::<bool>()).prop_map(|(partition, stale)| Change::Forget { partition, stale }),
            1 => any::<bool>().prop_map(|stale| Change::Delete { stale }),
        ]
    }

    fn at(group: &str, partition: i32, value: Option<i64>) -> Record {
        match offset(value.unwrap_or_default()) {
            Record::Offset { topic, value: told, .. } => {
                Record::Offset { group: group.to_owned(), topic, partition, value: told.filter(|_| value.is_some()) }
            }
            other @ Record::Group { .. } => other,
        }
    }

    proptest! {
        /// Whatever is asked for in whatever order: what is refused changes nothing, what is accepted is what a plain model says, a
        /// checkpoint holds all of it, and so do the records that were exported.
        #[test]
        fn the_fold_is_its_records(changes in proptest::collection::vec((0..2_usize, change()), 1..60)) {
            let names = ["g", "h"];
            let mut groups = Groups::default();
            let mut exported: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
            let mut model = [Model::default(), Model::default()];
            for (index, (which, change)) in (1..).zip(changes) {
                let name = names[which];
                let Model { running, positions } = &mut model[which];
                let made_by = groups.generation(name).map(|it| it.seen);
                let from = |stale: bool| if stale { Some(Seen { index: Index(999), part: 0 }) } else { made_by };
                let ids = |count: u8| MEMBERS[..usize::from(count)].to_vec();
                let (guard, records, accepted) = match change {
                    Change::Commit { member, generation, partition, offset } => {
                        let who = Identity { member: format!("m{member}"), instance: None };
                        let accepted = match *running {
                            None | Some((0, ..)) if generation < 0 => true,
                            None => false,
                            Some((members, number, assigned)) => member < members && number == generation && assigned,
                        };
                        if accepted {
                            positions.insert(partition, offset);
                        }
                        (Guard::Commit { who, generation }, vec![at(name, partition, Some(offset))], accepted)
                    }
                    Change::Begin { members, stale } => {
                        let number = running.map_or(1, |it| it.1 + 1);
                        if !stale {
                            *running = Some((members, number, members == 0));
                        }
                        let guard = Guard::Membership { from: from(stale), awaits_sync: members > 0 };
                        (guard, vec![generation_of(name, number, &ids(members))], !stale)
                    }
                    Change::Assign { stale } => {
                        let Some((members, number, assigned)) = running else { continue };
                        *assigned |= !stale;
                        let guard = Guard::Membership { from: from(stale), awaits_sync: false };
                        (guard, vec![generation_of(name, *number, &ids(*members))], !stale)
                    }
                    Change::Forget { partition, stale } => {
                        let Some(position) = groups.position(name, "t", partition) else { continue };
                        let seen = if stale { Seen { index: Index(999), part: 0 } } else { position.seen };
                        if !stale {
                            positions.remove(&partition);
                        }
                        let guard = Guard::Unchanged { generation: made_by, positions: vec![seen], all: false };
                        (guard, vec![at(name, partition, None)], !stale)
                    }
                    Change::Delete { stale } => {
                        if running.is_none() && positions.is_empty() {
                            continue;
                        }
                        let known: Vec<Seen> = groups.positions(name).map(|it| it.2.seen).skip(usize::from(stale)).collect();
                        let accepted = known.len() == positions.len();
                        let gone = positions.keys().skip(usize::from(stale)).map(|partition| at(name, *partition, None));
                        let records = gone.chain([Record::Group { group: name.to_owned(), value: None }]).collect();
                        if accepted {
                            model[which] = Model::default();
                        }
                        (Guard::Unchanged { generation: made_by, positions: known, all: true }, records, accepted)
                    }
                };
                let part = Part::new(name.to_owned(), guard, &records, Timestamp(1));
                let before = groups.clone();
                let applied = groups.apply(&part, Seen { index: Index(index), part: 0 }, Mutants::default());
                prop_assert_eq!(applied.is_ok(), accepted, "{:?} in {:?}", part, before);
                if accepted {
                    exported.extend(records.iter().map(|record| (record.key(), record.value())));
                } else {
                    prop_assert_eq!(&groups, &before);
                }
                for (name, Model { running, positions }) in names.iter().zip(&model) {
                    let stands: BTreeMap<i32, i64> = groups.positions(name).map(|it| (it.1, it.2.offset.offset)).collect();
                    prop_assert_eq!(&stands, positions);
                    prop_assert_eq!(groups.generation(name).map(|it| it.metadata.generation), running.map(|it| it.1));
                }
            }
            let decoded = Groups::decode(groups.encode());
            prop_assert_eq!(decoded.as_ref().ok(), Some(&groups));
            // Another implementation that reads the topic from its beginning knows as much; nothing but who made it so is ours alone.
            let mut read = Groups::default();
            for (key, value) in exported {
                let record = Record::read(&key, value.as_ref()).expect("it was exported");
                read.fold(record, Seen { index: Index(0), part: 0 }, false);
            }
            let plain = |groups: &Groups| {
                let generations: Vec<_> = groups.generations.iter().map(|(name, it)| (name.clone(), it.metadata.clone())).collect();
                let positions = groups.positions.iter().flat_map(|(name, all)| {
                    all.iter().map(move |(place, it)| (name.clone(), place.clone(), it.offset.clone()))
                });
                (generations, positions.collect::<Vec<_>>())
            };
            prop_assert_eq!(plain(&read), plain(&groups));
        }
    }

    #[test]
    fn a_part_changes_no_other_group() {
        let part = Part::new("g".into(), commit("", -1), &[offset(1)], Timestamp(1));
        let stranger = Part { group: "h".into(), ..part };
        let (mut groups, seen) = (Groups::default(), Seen { index: Index(1), part: 0 });
        let applied = groups.apply(&stranger, seen, Mutants::default());
        assert_eq!((applied.err(), groups), (Some(ErrorCode::InvalidRequest), Groups::default()));
    }

    #[test]
    fn commits_are_fenced_by_generation_and_member() {
        let groups = &mut Groups::default();
        assert_eq!(apply(groups, 1, commit("", -1), offset(1)), Ok(()));
        assert_eq!(apply(groups, 2, commit("a", 1), offset(2)), Err(ErrorCode::IllegalGeneration));
        let first = Guard::Membership { from: None, awaits_sync: true };
        assert_eq!(apply(groups, 3, first.clone(), generation(1, &["a"])), Ok(()));
        assert_eq!(apply(groups, 4, commit("a", 1), offset(3)), Err(ErrorCode::RebalanceInProgress));
        // Another leader did not know of it.
        assert_eq!(apply(groups, 5, first, generation(1, &["b"])), Err(ErrorCode::NotCoordinator));
        let from = Some(Seen { index: Index(3), part: 0 });
        assert_eq!(apply(groups, 6, Guard::Membership { from, awaits_sync: false }, generation(1, &["a"])), Ok(()));
        assert_eq!(apply(groups, 7, commit("a", 1), offset(4)), Ok(()));
        assert_eq!(apply(groups, 8, commit("b", 1), offset(5)), Err(ErrorCode::UnknownMemberId));
        assert_eq!(apply(groups, 9, commit("a", 0), offset(5)), Err(ErrorCode::IllegalGeneration));
        assert_eq!(apply(groups, 10, commit("", -1), offset(5)), Err(ErrorCode::UnknownMemberId));
        assert_eq!(groups.position("g", "t", 0).map(|position| position.offset.offset), Some(4));
        assert_eq!(Groups::decode(groups.encode()).as_ref().ok(), Some(&*groups));
        let gone = Record::Offset { group: "g".into(), topic: "t".into(), partition: 0, value: None };
        let unchanged = |index| {
            let seen = |index| Seen { index: Index(index), part: 0 };
            Guard::Unchanged { generation: Some(seen(6)), positions: vec![seen(index)], all: true }
        };
        assert_eq!(apply(groups, 11, unchanged(1), gone.clone()), Err(ErrorCode::NotCoordinator), "it moved since");
        assert_eq!(apply(groups, 12, unchanged(7), gone), Ok(()));
        assert_eq!(groups.positions("g").count(), 0);
    }
}
