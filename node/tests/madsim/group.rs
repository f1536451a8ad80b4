//! A consumer group whose members leave and join during the faults.
//!
//! The group skips no record, and a new member reads none below an acknowledged commit. After the faults each partition
//! has one owner, and in the end the committed offsets are the end offsets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidelog::client::Driver;
use tidelog_client::{GroupConfig, GroupProtocol, OffsetSpec, Operation, Outcome};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::clients::{Fixture, PARTITIONS, TOPIC, config};

const GROUP: &str = "readers";

/// An offset for each partition.
type Offsets = [i64; PARTITIONS as usize];

/// Clones refer to the same state.
#[derive(Clone, Default)]
pub(crate) struct Group(Arc<Mutex<State>>);

#[derive(Default)]
pub(crate) struct State {
    /// The first offset that no member has read.
    read: Offsets,
    /// The highest commit that was acknowledged.
    committed: Offsets,
    /// The partitions in the last poll of each member.
    pub(crate) assignments: BTreeMap<u8, Vec<i32>>,
    /// Whether the members have stopped leaving.
    pub(crate) is_stable: bool,
    /// The end offsets, once the producers have stopped.
    ends: Option<Offsets>,
}

impl Group {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the run")
    }

    /// Returns whether each partition has a member of its own. There are as many members as partitions.
    pub(crate) fn is_balanced(&self) -> bool {
        let state = self.state();
        (0..PARTITIONS).all(|partition| state.assignments.values().any(|owned| *owned == [partition]))
    }

    fn is_finished(&self) -> bool {
        let state = self.state();
        state.ends == Some(state.committed)
    }

    /// Runs one member after another, until the group has committed the end offsets.
    pub(crate) async fn consume(self, fixture: Fixture, number: u8, protocol: GroupProtocol, mut rng: Rng) {
        while !self.is_finished() {
            let mut driver = Driver::new(config(&mut rng));
            let committed = self.state().committed;
            let session = time::Duration::from_secs(6);
            let heartbeat = time::Duration::from_secs(1);
            let group = GroupConfig { session, heartbeat, reset: OffsetSpec::Earliest, ..GroupConfig::new(GROUP) };
            if driver.run(protocol.subscribe(vec![TOPIC.to_owned()], group)).await.is_ok() {
                while !self.is_finished() && (self.state().is_stable || rng.per_mille(970)) {
                    self.poll(&fixture, &mut driver, number, committed).await;
                    sleep(Duration::from_millis(rng.between(100, 500))).await;
                }
            }
            self.state().assignments.remove(&number);
            // If this fails, the session expires.
            let _ = driver.run(Operation::Unsubscribe { for_good: true }).await;
            driver.finish().await;
        }
    }

    /// Polls and commits. `floor` was committed before this member joined.
    async fn poll(&self, fixture: &Fixture, driver: &mut Driver, number: u8, floor: Offsets) {
        let poll = Operation::Poll { max_records: 1_000, max_wait: time::Duration::from_millis(300) };
        let Ok(Outcome::Polled { records, progress }) = driver.run(poll).await else { return };
        self.state().assignments.insert(number, progress.iter().map(|it| it.partition).collect());
        for record in records {
            let partition = record.partition as usize;
            let read = &mut self.state().read[partition];
            let expected = floor[partition]..=*read;
            if !expected.contains(&record.offset.0) {
                let offset = record.offset.0;
                fixture.wrong(format!("member {number} read {TOPIC}-{partition} at {offset}, outside {expected:?}"));
            }
            *read = (record.offset.0 + 1).max(*read);
        }
        let Ok(Outcome::Committed { positions }) = driver.run(Operation::Commit { at: None }).await else { return };
        for progress in positions {
            let committed = &mut self.state().committed[progress.partition as usize];
            *committed = progress.position.0.max(*committed);
        }
    }

    /// Lets the members read to the end offsets and leave. Then checks what the coordinator has stored.
    pub(crate) async fn finish(self, fixture: Fixture, ends: Offsets, members: Vec<JoinHandle<()>>, mut rng: Rng) {
        self.state().ends = Some(ends);
        for member in members {
            if timeout(Duration::from_secs(60), member).await.is_err() {
                fixture.wrong(format!("a member of the group does not finish at {ends:?}"));
            }
        }
        let mut driver = Driver::new(config(&mut rng));
        let stored = driver.run(Operation::GroupPositions { group: GROUP.to_owned() }).await;
        driver.finish().await;
        let read = self.state().read;
        let is_stored = matches!(&stored, Ok(Outcome::Positions { positions })
            if positions.iter().map(|(.., offset)| offset.0).eq(read));
        if !is_stored || ends != read {
            fixture.wrong(format!("the group has read {read:?} of {ends:?}, and has committed {stored:?}"));
        }
    }
}
