//! Checks the protocol's rules and the table against a model of what producers and partitions observe.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::draft::{Conditions, Draft, NewProducerId, Refusal};
use super::metadata::{Partitions, ProducerIdAndEpoch, State};
use super::table::Transactions;
use super::write::TxnWrite;
use crate::id::{Index, ProducerId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::limits::{OPEN_TRANSACTIONS_MAX, TRANSACTION_PARTITIONS_MAX, TRANSACTIONAL_IDS_MAX};
use crate::mutants::Mutants;
use crate::time::Timestamp;

/// A table whose drafts are applied at once.
#[derive(Default)]
struct Coordinator {
    table: Transactions,
    index: u64,
    last_producer: i64,
}

impl Coordinator {
    fn run<T>(
        &mut self,
        id: &str,
        operation: impl FnOnce(&mut Draft<'_>, NewProducerId<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let conditions = Conditions { now: Timestamp(1), epoch_max: 2, is_full: false, mutants: Mutants::default() };
        let mut draft = Draft::new(self.table.get(id), conditions);
        let result = operation(&mut draft, &mut || {
            self.last_producer += 1;
            Some(ProducerId(self.last_producer))
        });
        if let Some(write) = draft.into_write(id) {
            assert!(!matches!(result, Err(Refusal::Error(_))), "a refused request changes nothing");
            self.index += 1;
            self.table.apply(TxnWrite::decode(write.encode()).unwrap(), Index(self.index), Timestamp(1))?;
        }
        result
    }

    fn init(&mut self, id: &str) -> Result<ProducerIdAndEpoch, Refusal> {
        self.run(id, |draft, new_id| draft.init(None, 1_000, new_id))
    }
}

fn partitions(groups: impl IntoIterator<Item = u64>) -> Partitions {
    groups.into_iter().map(|group| (RaftGroupId(group), ("t".to_owned(), group as i32))).collect()
}

/// A step of one of two producers that share a transactional id, or of the coordinator.
#[derive(Clone, Copy, Debug)]
enum Step {
    Start,
    Resume,
    Add(u64),
    End { commit: bool, bumps: bool },
    TimeOut,
    Complete,
}

fn step() -> impl Strategy<Value = (usize, Step, bool)> {
    let step = prop_oneof![
        1 => Just(Step::Start),
        1 => Just(Step::Resume),
        4 => (1..4_u64).prop_map(Step::Add),
        4 => any::<(bool, bool)>().prop_map(|(commit, bumps)| Step::End { commit, bumps }),
        1 => Just(Step::TimeOut),
        4 => Just(Step::Complete),
    ];
    (0..2_usize, step, proptest::bool::weighted(0.2))
}

proptest! {
    /// The third value of a step is whether its response is lost.
    #[test]
    fn coordinator_matches_model(steps in proptest::collection::vec(step(), 1..80)) {
        let mut coordinator = Coordinator::default();
        // What each producer has learned, and the producer that started last.
        let (mut known, mut owner) = ([None; 2], None);
        // The partitions of the open transaction, and the outcome of the last one once it is decided.
        let (mut open, mut outcome) = (BTreeSet::new(), None);
        for (which, step, is_lost) in steps {
            let result = match (step, known[which]) {
                (Step::Start, _) => {
                    (known[which], owner) = (None, owner.filter(|owner| *owner != which));
                    coordinator.init("a")
                }
                (Step::TimeOut | Step::Complete, _) => coordinator.run("a", |draft, _| {
                    if matches!(step, Step::TimeOut) { draft.abort() } else { draft.complete() }
                    Err(Refusal::Wait)
                }),
                (_, None) => continue,
                (Step::Resume, current) => coordinator.run("a", |draft, new_id| draft.init(current, 1_000, new_id)),
                (Step::Add(group), Some(it)) => coordinator.run("a", |draft, _| draft.add(it, &partitions([group])).map(|()| it)),
                (Step::End { commit, bumps: true }, Some(it)) => coordinator.run("a", |draft, new_id| draft.end_and_bump(it, commit, new_id)),
                (Step::End { commit, .. }, Some(it)) => coordinator.run("a", |draft, _| draft.end(it, commit).map(|()| it)),
            };
            let Some(stored) = coordinator.table.get("a") else { continue };
            let is_ongoing = !open.is_empty() && outcome.is_none();
            match (step, result) {
                (Step::Start, Ok(_)) => owner = Some(which),
                (_, Ok(_)) => prop_assert_eq!(owner, Some(which), "a fenced producer never succeeds"),
                (_, Err(_)) => {}
            }
            match (step, result) {
                (Step::Start | Step::Resume, Ok(_)) => prop_assert!(open.is_empty(), "the old transaction has ended"),
                (Step::Start | Step::Resume | Step::TimeOut, Err(Refusal::Wait)) if is_ongoing => outcome = Some(false),
                (Step::Add(group), Ok(_)) => {
                    prop_assert!(is_ongoing || open.is_empty(), "a decided transaction gains no partition");
                    open.insert(group);
                    outcome = None;
                }
                (Step::End { commit, .. }, Ok(_)) if is_ongoing => outcome = Some(commit),
                (Step::End { commit: true, .. }, Ok(_)) => prop_assert_eq!(outcome, Some(true), "a confirmed commit happened"),
                (Step::Complete, _) if !is_ongoing => open.clear(),
                _ => {}
            }
            prop_assert_eq!(&stored.partitions, &partitions(open.iter().copied()));
            if !open.is_empty() {
                prop_assert_eq!(stored.metadata.state.committed(), outcome, "a decision is final");
            }
            if let (Ok(producer), false) = (result, is_lost) {
                prop_assert!(producer.epoch <= 2);
                known[which] = Some(producer);
            }
        }
        prop_assert_eq!(Transactions::decode(coordinator.table.encode()).ok(), Some(coordinator.table));
    }
}

#[test]
fn write_of_a_deposed_leader_is_rejected() {
    let mut coordinator = Coordinator::default();
    coordinator.init("a").unwrap();
    let stale =
        TxnWrite { id: "a".into(), expected: Some(Index(1)), metadata: None, begins: false, added: Partitions::new() };
    coordinator.init("a").unwrap();
    assert_eq!(coordinator.table.apply(stale, Index(3), Timestamp(1)).err(), Some(ErrorCode::NotCoordinator));
}

#[test]
fn limits_refuse_growth_but_not_the_end_of_a_transaction() {
    let (mut coordinator, refused) = (Coordinator::default(), Refusal::Error(ErrorCode::PolicyViolation));
    let producers: Vec<_> = (0..TRANSACTIONAL_IDS_MAX).map(|id| coordinator.init(&id.to_string()).unwrap()).collect();
    assert_eq!(coordinator.init("one more"), Err(refused));
    let mut add =
        |id: usize, added: Partitions| coordinator.run(&id.to_string(), |draft, _| draft.add(producers[id], &added));
    assert_eq!(add(0, partitions(0..=TRANSACTION_PARTITIONS_MAX as u64)), Err(refused));
    assert!((0..OPEN_TRANSACTIONS_MAX).all(|id| add(id, partitions([1])).is_ok()));
    assert_eq!(add(OPEN_TRANSACTIONS_MAX, partitions([1])), Err(refused));
    assert_eq!(coordinator.run("0", |draft, _| draft.end(producers[0], true)), Ok(()));
    assert_eq!(coordinator.table.get("0").map(|it| it.metadata.state), Some(State::PrepareCommit));
}
