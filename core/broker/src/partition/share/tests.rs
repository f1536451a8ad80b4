//! Compares the share state with a model that stores every record by itself.

use proptest::prelude::*;

use super::*;
use crate::id::Index;

const LOG_END: usize = 24;
const MEMBERS: [&str; 2] = ["a", "b"];

fn range(start: usize, end: usize) -> OffsetRange {
    OffsetRange::new(Offset(start as i64), Offset(end as i64))
}

fn offsets(range: OffsetRange) -> std::ops::Range<usize> {
    range.start.0 as usize..range.end.0 as usize
}

fn epoch(coordinator: u64, index: u64) -> StateEpoch {
    StateEpoch { coordinator: RaftGroupId(coordinator), write: WriteId { index: Index(index), ordinal: 0 } }
}

fn lock(id: u64, member: &str) -> Lock {
    Lock { id: LockId(id), member: member.into() }
}

/// Applies an operation as a replica does, after it has been through an entry.
fn apply(state: &mut ShareState, operation: &Operation, log: OffsetRange) -> Result<Changes, ErrorCode> {
    let entry = Operation::encode(&[operation]);
    assert!(entry.len() <= operation.encoded_bytes_max());
    let decoded = Operation::decode(entry, Default::default()).expect("the entry decodes");
    assert_eq!(decoded, std::slice::from_ref(operation));
    state.apply(&decoded[0], log, Mutants::default())
}

fn change(state: &mut ShareState, group: &str, kind: OperationKind) -> Result<(), ErrorCode> {
    apply(state, &Operation { group: group.into(), delivery_limit: 5, dead_letters: None, kind }, range(0, 1 << 40))
        .map(drop)
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Record {
    New,
    Available(u16),
    Acquired(u16, Lock),
    Finished,
}

#[derive(Clone, Debug)]
struct Model {
    records: Vec<Record>,
    log_start: usize,
}

/// The delivered offsets with their counts, and the offsets that reached the delivery limit.
type Effects = (Vec<(usize, u16)>, Vec<usize>);

impl Model {
    fn start(&self) -> usize {
        self.records.iter().take_while(|record| **record == Record::Finished).count()
    }

    fn release(&mut self, offset: usize, limit: u16, effects: &mut Effects) {
        let Record::Acquired(count, _) = self.records[offset] else { unreachable!() };
        self.records[offset] = if count < limit { Record::Available(count) } else { Record::Finished };
        effects.1.extend((count >= limit).then_some(offset));
    }

    fn acquire(&mut self, lock: &Lock, (offset, step): (usize, Step), limit: u16, effects: &mut Effects) -> Option<()> {
        let count = match self.records.get(offset)? {
            Record::New if !self.records[..offset].contains(&Record::New) => 0,
            Record::Available(count) if *count < limit || step == Step::Archive => *count,
            _ => return None,
        };
        self.records[offset] = Record::Finished;
        if step == Step::Deliver {
            self.records[offset] = Record::Acquired(count + 1, lock.clone());
            effects.0.push((offset, count + 1));
        } else if count >= limit {
            effects.1.push(offset);
        }
        Some(())
    }

    /// Returns `None` if the operation is invalid. The model must then be discarded.
    fn apply(&mut self, operation: &Operation) -> Option<Effects> {
        let limit = operation.delivery_limit;
        let mut effects = Effects::default();
        let start = self.start();
        match &operation.kind {
            OperationKind::Acquire { lock, steps } => {
                for (range, step) in steps {
                    for offset in offsets(range.at_or_above(Offset(self.log_start as i64))) {
                        self.acquire(lock, (offset, *step), limit, &mut effects)?;
                    }
                }
            }
            OperationKind::Acknowledge { lock, ranges } => {
                for (offset, kind) in ranges.iter().flat_map(|(range, kind)| offsets(*range).map(move |at| (at, kind)))
                {
                    match (self.records.get(offset)?, kind) {
                        _ if offset < start => {}
                        (Record::Acquired(_, held), _) if held.member != lock.member => return None,
                        (Record::Acquired(..), AcknowledgeType::Release) => self.release(offset, limit, &mut effects),
                        (Record::Acquired(count, _), AcknowledgeType::Renew) => {
                            self.records[offset] = Record::Acquired(*count, lock.clone());
                        }
                        (Record::Acquired(..), _) => self.records[offset] = Record::Finished,
                        _ => return None,
                    }
                }
            }
            kind => (0..LOG_END).for_each(|offset| {
                let Record::Acquired(count, held) = self.records[offset].clone() else { return };
                match kind {
                    OperationKind::Release { member } if *member == held.member => {
                        self.release(offset, limit, &mut effects);
                    }
                    OperationKind::ExpireLocks { locks } if locks.contains(&held.id) => {
                        self.release(offset, limit, &mut effects);
                    }
                    OperationKind::Withdraw { lock } if *lock == held.id => {
                        self.records[offset] = Record::Available(count - 1);
                    }
                    _ => {}
                }
            }),
        }
        Some(effects)
    }

    /// Turns random numbers into an operation. Ranges begin at a record in a fitting state, so that most are valid.
    fn operation(&self, id: u64, (choice, member, pick, delivery_limit): Draw, parts: &[(usize, usize)]) -> Operation {
        let lock = lock(id, MEMBERS[member]);
        let fits = |record: &Record| match record {
            Record::New | Record::Available(_) => choice < 4,
            Record::Acquired(_, held) => choice >= 4 && held.member == lock.member,
            Record::Finished => false,
        };
        let mut next = if pick % 4 == 0 { pick } else { self.records.iter().position(fits).unwrap_or(pick) };
        let ranges = parts.iter().map(|(length, kind)| {
            let start = next + usize::from(*kind == 9);
            next = start + length;
            (range(start, next), *kind)
        });
        let held = self.records.iter().cycle().skip(pick).take(LOG_END).find_map(|record| match record {
            Record::Acquired(_, held) => Some(held.id),
            _ => None,
        });
        let step = |(range, kind)| (range, if kind == 0 { Step::Archive } else { Step::Deliver });
        let acknowledge_type = |kind| AcknowledgeType::from_code(kind as i64).unwrap_or(AcknowledgeType::Release);
        let kind = match choice {
            0..4 => OperationKind::Acquire { lock, steps: ranges.map(step).collect() },
            4..8 => OperationKind::Acknowledge {
                lock,
                ranges: ranges.map(|(range, kind)| (range, acknowledge_type(kind))).collect(),
            },
            8 => OperationKind::Release { member: lock.member },
            9 => OperationKind::ExpireLocks { locks: held.into_iter().collect() },
            _ => OperationKind::Withdraw { lock: held.unwrap_or_default() },
        };
        Operation { group: "g".into(), delivery_limit, dead_letters: None, kind }
    }
}

/// The kind of operation, the member, an offset and the delivery limit.
type Draw = (u8, usize, usize, u16);

fn expand(records: &ShareRecords) -> Vec<Record> {
    let mut all = vec![Record::New; LOG_END];
    all[..records.end().0 as usize].fill(Record::Finished);
    for (range, state) in records.ranges() {
        let acquired = state.lock.clone().map(|lock| Record::Acquired(state.deliveries, lock));
        all[offsets(range)].fill(acquired.unwrap_or(Record::Available(state.deliveries)));
    }
    all
}

proptest! {
    #[test]
    fn share_state_matches_a_model_of_single_records(
        draws in prop::collection::vec(
            ((0_u8..12, 0_usize..2, 0..LOG_END, 2_u16..4), prop::collection::vec((1_usize..3, 0_usize..10), 1..4)),
            1..60,
        ),
    ) {
        let mut state = ShareState::default();
        change(&mut state, "g", OperationKind::Initialize { epoch: epoch(1, 1), start: Offset(0) }).unwrap();
        let mut model = Model { records: vec![Record::New; LOG_END], log_start: 0 };
        for (id, (draw, parts)) in (1..).zip(draws) {
            if draw.0 == 11 {
                model.log_start = (model.log_start + parts.len()).min(LOG_END);
                model.records[..model.log_start].fill(Record::Finished);
                state.advance_log_start(Offset(model.log_start as i64));
            } else {
                let operation = model.operation(id, draw, &parts);
                let mut changed = model.clone();
                let expected = changed.apply(&operation);
                if expected.is_some() {
                    model = changed;
                }
                let effects = apply(&mut state, &operation, range(model.log_start, LOG_END)).ok().map(|changes| {
                    let counted = |it: &Delivery| offsets(it.offsets).zip(std::iter::repeat(it.count));
                    let delivered = changes.deliveries.iter().flat_map(counted);
                    (delivered.collect(), changes.exhausted.iter().copied().flat_map(offsets).collect())
                });
                prop_assert_eq!(effects, expected, "{:?}", operation);
            }
            let restored = ShareState::decode(state.encode()).unwrap();
            prop_assert_eq!(&restored, &state);
            let lag = model.records.iter().filter(|record| **record != Record::Finished).count() as u64;
            for records in [&state, &restored].map(|state| state.records("g").unwrap()) {
                prop_assert_eq!(&expand(records), &model.records);
                prop_assert_eq!(records.start(), Offset(model.start() as i64));
                prop_assert_eq!(records.lag(Offset(LOG_END as i64)), lag);
            }
            prop_assert_eq!(restored.next_lock(), state.next_lock());
        }
    }
}

#[test]
fn delayed_requests_of_the_coordinator_change_nothing() {
    let mut state = ShareState::default();
    let initialize = |index, start| OperationKind::Initialize { epoch: epoch(1, index), start: Offset(start) };
    let alter = |index, start| OperationKind::Alter { epoch: epoch(1, index), start: Offset(start) };
    let fenced = Err(ErrorCode::FencedStateEpoch);
    for (kind, result, start) in [
        (initialize(2, 5), Ok(()), Some(5)),
        (initialize(3, 9), Ok(()), Some(5)),
        (alter(2, 1), fenced, Some(5)),
        (alter(4, 1), Ok(()), Some(1)),
        (alter(4, 2), Ok(()), Some(1)),
        (OperationKind::Delete { epoch: epoch(1, 3) }, fenced, Some(1)),
        (OperationKind::Delete { epoch: epoch(1, 5) }, Ok(()), None),
        (OperationKind::Delete { epoch: epoch(1, 5) }, Ok(()), None),
        (alter(4, 1), fenced, None),
        (initialize(6, 7), Ok(()), Some(7)),
    ] {
        assert_eq!(change(&mut state, "g", kind.clone()), result, "{kind:?}");
        state = ShareState::decode(state.encode()).expect("the checkpoint decodes");
        assert_eq!(state.records("g").map(|records| records.start().0), start, "{kind:?}");
    }
    let elsewhere = OperationKind::Initialize { epoch: epoch(2, 1), start: Offset(0) };
    assert_eq!(change(&mut state, "other", elsewhere), Ok(()), "each coordinator partition has its own watermark");
}

#[test]
fn groups_and_unfinished_records_are_limited_without_starving_a_group() {
    let mut state = ShareState::default();
    let initialize = OperationKind::Initialize { epoch: epoch(1, 1), start: Offset(0) };
    (0..GROUPS_MAX).for_each(|group| change(&mut state, &group.to_string(), initialize.clone()).expect("it fits"));
    assert_eq!(change(&mut state, "one more", initialize), Err(ErrorCode::GroupMaxSizeReached));
    let acquire = |count| OperationKind::Acquire { lock: lock(1, "a"), steps: vec![(range(0, count), Step::Deliver)] };
    assert_eq!(change(&mut state, "0", acquire(65_537)), Err(ErrorCode::InvalidRecordState));
    assert_eq!(change(&mut state, "0", acquire(65_536)), Ok(()));
    assert_eq!((state.capacity("0"), state.capacity("1")), (0, 1_024));
}

#[test]
fn unfinished_record_takes_at_most_64_bytes_of_a_checkpoint() {
    let mut state = ShareState::default();
    change(&mut state, "g", OperationKind::Initialize { epoch: epoch(1, 1), start: Offset(0) }).expect("it is new");
    for at in 0..1_000 {
        let lock = lock((1 << 48) + at as u64, &"m".repeat(MEMBER_ID_BYTES_MAX));
        let steps = vec![
            (range(at << 20, (at << 20) + 1), Step::Deliver),
            (range((at << 20) + 1, (at + 1) << 20), Step::Archive),
        ];
        change(&mut state, "g", OperationKind::Acquire { lock, steps }).expect("the records are available");
    }
    assert!(state.encode().len() <= 64 * 1_000, "{}", state.encode().len());
}

#[test]
fn checkpoint_keeps_adjacent_ranges_with_the_same_state_apart() {
    let mut state = ShareState::default();
    for kind in [
        OperationKind::Initialize { epoch: epoch(1, 1), start: Offset(0) },
        OperationKind::Acquire { lock: lock(1, "a"), steps: vec![(range(0, 2), Step::Deliver)] },
        OperationKind::Acquire { lock: lock(2, "b"), steps: vec![(range(2, 4), Step::Deliver)] },
        OperationKind::Release { member: "b".into() },
        OperationKind::Release { member: "a".into() },
    ] {
        assert_eq!(change(&mut state, "g", kind), Ok(()));
    }
    assert_eq!(state.records("g").map(|records| records.ranges().len()), Some(2));
    assert_eq!(ShareState::decode(state.encode()).expect("the checkpoint decodes"), state);
}

/// Add bytes for a new version instead of changing these.
#[test]
fn archiving_records_have_version_2_and_end_only_with_their_own_letter() {
    let mut state = ShareState::default();
    change(&mut state, "g", OperationKind::Initialize { epoch: epoch(1, 1), start: Offset(0) }).expect("it is new");
    assert_eq!(state.version(), 1);
    let operation = |kind| Operation { group: "g".into(), delivery_limit: 1, dead_letters: Some(Index(7)), kind };
    let ranges = vec![(range(0, 2), AcknowledgeType::Reject), (range(2, 3), AcknowledgeType::Release)];
    for kind in [
        OperationKind::Acquire { lock: lock(1, "a"), steps: vec![(range(0, 3), Step::Deliver)] },
        OperationKind::Acknowledge { lock: lock(2, "a"), ranges },
    ] {
        apply(&mut state, &operation(kind), range(0, 3)).expect("it is valid");
    }
    state.advance_log_start(Offset(3));
    let checkpoint =
        b"\x0a\x1d\x0a\x01g\x12\x04\x08\x01\x10\x01\x18\x03\x22\x0a\x00\x02\x81\x80\x04\x00\x01\x81\x80\x08\
                       \x2a\x02\x00\x00\x38\x07\x18\x03";
    assert_eq!((state.version(), &state.encode()[..]), (2, &checkpoint[..]));
    assert_eq!(ShareState::decode(state.encode()).expect("the checkpoint decodes"), state);

    let letters = vec![(range(1, 3), Failure { deliveries: 1, cause: Cause::Rejected })];
    let archive = operation(OperationKind::Archive { letters });
    let entry = Operation::encode(&[&archive]);
    assert_eq!(&entry[..], b"\x08\x02\x12\x10\x08\x09\x12\x01g\x18\x01\x42\x05\x01\x02\x81\x80\x04\x48\x07");
    assert!(Operation::decode(entry, crate::level::FeatureLevel(15)).is_err());
    apply(&mut state, &archive, range(3, 3)).expect("it is valid");
    let remaining: Vec<_> = state.records("g").expect("it has state").letters(range(0, 3)).map(|it| it.0).collect();
    assert_eq!(remaining, [range(0, 1), range(2, 3)]);
}
