//! How the leader of a group of consumers shares partitions among its members, and the bytes in which they talk about it (Kafka:
//! `ConsumerProtocolSubscription`, `ConsumerProtocolAssignment`).
//!
//! Promises that each partition of the topics that members subscribe to is given to one of them, who subscribes to it; with
//! [`Assignor::CooperativeSticky`] one that moves is given to nobody until its owner has let it go. Does not know how members are found.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::Assignor;
use super::producer::Place;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::wire::{Reader, Writer};
use tidelog_protocol::mutants::{Mutant, Mutants};

/// What a consumer says to the leader of its group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Subscription {
    /// What it wants to read.
    pub topics: Vec<String>,
    /// What it reads.
    pub owned: BTreeSet<(String, i32)>,
    /// Since which generation.
    pub generation: i32,
}

/// The version of a subscription in which it says since when it owns what it does.
const WITH_GENERATION: i16 = 2;
const WITH_OWNED: i16 = 1;

fn put_places(w: &mut Writer, places: &BTreeSet<Place>) {
    let mut topics: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in places {
        topics.entry(topic).or_default().push(*partition);
    }
    w.put(&i32::try_from(topics.len()).expect("few topics"));
    for (topic, partitions) in topics {
        w.put(topic);
        w.put(&partitions);
    }
}

fn get_places(r: &mut Reader) -> Option<BTreeSet<Place>> {
    let count: i32 = r.get().ok()?;
    let mut places = BTreeSet::new();
    for _ in 0..count {
        let topic: String = r.get().ok()?;
        let partitions: Vec<i32> = r.get().ok()?;
        places.extend(partitions.into_iter().map(|partition| (topic.clone(), partition)));
    }
    Some(places)
}

impl Subscription {
    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::new(0, false);
        w.put(&WITH_GENERATION);
        w.put(&self.topics);
        // Nothing that other clients would want to know.
        w.put(&-1_i32);
        put_places(&mut w, &self.owned);
        w.put(&self.generation);
        w.into_bytes()
    }

    /// What another member says; one that can not be read wants nothing.
    pub fn decode(bytes: &Bytes) -> Self {
        let mut r = Reader::new(bytes.clone(), 0, false);
        let mut read = || {
            let version: i16 = r.get().ok()?;
            let topics = r.get().ok()?;
            let mut read = Self { topics, generation: -1, ..Self::default() };
            if version >= WITH_OWNED {
                let _data: Option<Bytes> = nullable(&mut r)?;
                read.owned = get_places(&mut r)?;
            }
            if version >= WITH_GENERATION {
                read.generation = r.get().ok()?;
            }
            Some(read)
        };
        read().unwrap_or_default()
    }
}

fn nullable(r: &mut Reader) -> Option<Option<Bytes>> {
    let length: i32 = r.get().ok()?;
    match usize::try_from(length) {
        Err(_) => Some(None),
        Ok(length) => r.slice(length).ok().map(Some),
    }
}

/// Topics as they were when a leader shared them: the life of each, and how many partitions it had.
pub(super) type Shapes = BTreeMap<String, (TopicId, i32)>;

/// The partitions of a member, as it is told of them. The leader tells itself what it went by: it may come back, and find its shares as they were.
pub(super) fn encode_assignment(places: &BTreeSet<Place>, shapes: Option<&Shapes>) -> Bytes {
    let mut w = Writer::new(0, false);
    w.put(&0_i16);
    put_places(&mut w, places);
    let data = shapes.map(|shapes| {
        let mut w = Writer::new(0, false);
        for (topic, (id, count)) in shapes {
            w.put(topic);
            w.put(id);
            w.put(count);
        }
        w.into_bytes()
    });
    w.put(&data.as_ref().map_or(-1, |data| data.len() as i32));
    let mut bytes = w.into_bytes().to_vec();
    bytes.extend(data.into_iter().flatten());
    Bytes::from(bytes)
}

/// What the leader went by; nothing if it did not tell.
pub(super) fn decode_shapes(bytes: &Bytes) -> Option<Shapes> {
    let mut r = Reader::new(bytes.clone(), 0, false);
    let _version: i16 = r.get().ok()?;
    get_places(&mut r)?;
    let data = nullable(&mut r)??;
    let (mut r, mut shapes) = (Reader::new(data, 0, false), Shapes::new());
    while let Ok(topic) = r.get::<String>() {
        shapes.insert(topic, (r.get().ok()?, r.get().ok()?));
    }
    Some(shapes)
}

/// The partitions that a member is told of: nothing if there is nothing, or nothing that can be read.
pub fn decode_assignment(bytes: &Bytes) -> BTreeSet<(String, i32)> {
    let mut r = Reader::new(bytes.clone(), 0, false);
    let version: Option<i16> = r.get().ok();
    version.and_then(|_| get_places(&mut r)).unwrap_or_default()
}

/// Shares the partitions of topics, of which each has so many, among members by their ids.
pub(super) fn assign(
    assignor: Assignor,
    members: &BTreeMap<String, Subscription>,
    counts: &BTreeMap<String, i32>,
    mutants: Mutants,
) -> BTreeMap<String, BTreeSet<Place>> {
    let mut shares: BTreeMap<String, BTreeSet<Place>> =
        members.keys().map(|id| (id.clone(), BTreeSet::new())).collect();
    let mut give = |id: &String, place: Place| {
        shares.get_mut(id).expect("it is a member").insert(place);
    };
    match assignor {
        Assignor::Range => {
            for (topic, count) in counts {
                let readers = members.iter().filter(|(_, member)| member.topics.contains(topic));
                let readers: Vec<&String> = readers.map(|(id, _)| id).collect();
                let (each, more) = (*count / readers.len().max(1) as i32, *count % readers.len().max(1) as i32);
                for (nth, id) in (0..).zip(readers) {
                    // The first get one more.
                    let from = nth * each + nth.min(more);
                    let to = from + each + i32::from(nth < more);
                    (from..to).for_each(|partition| give(id, (topic.clone(), partition)));
                }
            }
        }
        Assignor::RoundRobin => {
            let mut turn = 0;
            let ids: Vec<&String> = members.keys().collect();
            for (topic, partition) in places(counts) {
                if let Some(ahead) =
                    (0..ids.len()).find(|it| members[ids[(turn + it) % ids.len()]].topics.contains(&topic))
                {
                    turn = (turn + ahead) % ids.len();
                    give(ids[turn], (topic, partition));
                    turn = (turn + 1) % ids.len();
                }
            }
        }
        Assignor::CooperativeSticky => return stick(members, counts, mutants),
    }
    shares
}

fn places(counts: &BTreeMap<String, i32>) -> impl Iterator<Item = Place> + '_ {
    counts.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic.clone(), partition)))
}

/// Everybody keeps what he has, as far as that is fair.
fn stick(
    members: &BTreeMap<String, Subscription>,
    counts: &BTreeMap<String, i32>,
    mutants: Mutants,
) -> BTreeMap<String, BTreeSet<Place>> {
    let reads = |id: &String, place: &Place| members[id].topics.contains(&place.0);
    // Who slept through a generation may think that he has what another got meanwhile.
    let mut owners: BTreeMap<Place, (i32, Option<&String>)> = BTreeMap::new();
    for (id, member) in members {
        for place in &member.owned {
            let owner = owners.entry(place.clone()).or_insert((i32::MIN, None));
            if member.generation > owner.0 {
                *owner = (member.generation, Some(id));
            } else if member.generation == owner.0 {
                owner.1 = None;
            }
        }
    }
    let owner = |place: &Place| owners.get(place).and_then(|owner| owner.1).filter(|id| reads(id, place));
    let mut shares: BTreeMap<&String, BTreeSet<Place>> = members.keys().map(|id| (id, BTreeSet::new())).collect();
    let (kept, free): (Vec<Place>, Vec<Place>) = places(counts).partition(|place| owner(place).is_some());
    for place in kept {
        let id = owner(&place).expect("it has one");
        shares.get_mut(id).expect("it is a member").insert(place);
    }
    for place in free {
        let least = shares.iter().filter(|(id, _)| reads(id, &place)).min_by_key(|(_, share)| share.len());
        if let Some(id) = least.map(|(id, _)| *id) {
            shares.get_mut(id).expect("it is a member").insert(place);
        }
    }
    while let Some((from, to, place)) = unfair(&shares, reads) {
        shares.get_mut(from).expect("it is a member").remove(&place);
        shares.get_mut(to).expect("it is a member").insert(place);
    }
    for (id, share) in &mut shares {
        if mutants.planted(Mutant::StaleOwner) {
            break;
        }
        share.retain(|place| owner(place).is_none_or(|owner| owner == *id));
    }
    shares.into_iter().map(|(id, share)| (id.clone(), share)).collect()
}

/// A partition of a member that has at least two more than another, who could read it.
fn unfair<'a>(
    shares: &BTreeMap<&'a String, BTreeSet<Place>>,
    reads: impl Fn(&String, &Place) -> bool,
) -> Option<(&'a String, &'a String, Place)> {
    shares.iter().find_map(|(from, share)| {
        shares.iter().filter(|(_, other)| other.len() + 1 < share.len()).find_map(|(to, _)| {
            let place = share.iter().rev().find(|place| reads(to, place))?;
            Some((*from, *to, place.clone()))
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_range_is_what_kafka_gives() {
        let topics = vec!["t".to_owned()];
        let member = Subscription { topics, ..Subscription::default() };
        let members = ["a", "b", "c"].map(|id| (id.to_owned(), member.clone())).into();
        let shares = assign(Assignor::Range, &members, &[("t".to_owned(), 7)].into(), Mutants::NONE);
        let of = |id: &str| shares[id].iter().map(|(_, partition)| *partition).collect::<Vec<_>>();
        assert_eq!([of("a"), of("b"), of("c")], [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
    }

    proptest! {
        /// Also when members come, go and sleep: everything that is given away is read by one, and soon everything is.
        #[test]
        fn every_partition_has_one_reader(
            counts in proptest::collection::btree_map("[a-c]", 0..9_i32, 1..4),
            rounds in proptest::collection::vec(proptest::collection::btree_map("[m-r]", proptest::collection::btree_set("[a-c]", 1..4), 1..6), 1..4),
            which in 0_u8..3,
        ) {
            let assignor = [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky][usize::from(which)];
            let mut owned: BTreeMap<String, (BTreeSet<Place>, i32)> = BTreeMap::new();
            let mut generation = 0;
            for (round, members) in rounds.iter().enumerate() {
                // What one gives up for fairness, another gets in the next generation, and that may make a third give something up.
                for settled in [false, false, false, true] {
                    generation += 1;
                    let members: BTreeMap<String, Subscription> = members.iter().map(|(id, topics)| {
                        let (owned, generation) = owned.get(id).cloned().unwrap_or_default();
                        let says = Subscription { topics: topics.iter().cloned().collect(), owned, generation };
                        (id.clone(), Subscription::decode(&says.encode()))
                    }).collect();
                    let shares = assign(assignor, &members, &counts, Mutants::NONE);
                    let given: Vec<&Place> = shares.values().flatten().collect();
                    let once: BTreeSet<&Place> = given.iter().copied().collect();
                    prop_assert_eq!(given.len(), once.len(), "nothing is given twice");
                    let wanted = places(&counts).filter(|place| members.values().any(|it| it.topics.contains(&place.0)));
                    let wanted: BTreeSet<Place> = wanted.collect();
                    prop_assert!(!settled || once.iter().copied().eq(&wanted), "round {}: {:?}", round, shares);
                    for (id, share) in shares {
                        prop_assert!(share.iter().all(|place| members[&id].topics.contains(&place.0)));
                        let shapes = counts.iter().map(|(topic, count)| (topic.clone(), (TopicId::ZERO, *count)));
                        let shapes: Shapes = shapes.collect();
                        let told = encode_assignment(&share, Some(&shapes));
                        prop_assert_eq!(&decode_assignment(&told), &share);
                        prop_assert_eq!(decode_shapes(&told), Some(shapes));
                        prop_assert_eq!(decode_shapes(&encode_assignment(&share, None)), None);
                        owned.insert(id, (share, generation));
                    }
                }
            }
        }

        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = (Subscription::decode(&bytes), decode_assignment(&bytes));
        }
    }
}
