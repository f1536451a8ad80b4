//! Assigned partitions are read in order, from where the caller said, and nowhere else.

use tidelog_client::memory::{MemoryAccount, MemoryPool, Work};
use tidelog_client::{Assignment, Config, Consumed, Failure, OffsetSpec, Operation, Outcome};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::{ApiKey, ErrorCode};
use tidelog_protocol::time::{Duration, Timestamp};

use super::fake::{Cluster, Deed};
use super::world::{World, config, produce};

fn world(records: i32) -> World {
    let mut cluster = Cluster::new(3);
    cluster.topic("t", 3);
    let mut world = World::new(Config { batch_bytes: 120, ..config() }, cluster);
    let calls: Vec<_> = (0..records).map(|n| world.call(produce("t", n % 3, &n.to_string()))).collect();
    for call in calls {
        world.wait(call).unwrap();
    }
    world
}

fn assign(from: OffsetSpec) -> Operation {
    let one = |partition| Assignment { topic: "t".to_owned(), partition, from };
    Operation::Assign { partitions: (0..3).map(one).collect() }
}

fn poll(world: &mut World, max_records: usize) -> Result<Vec<Consumed>, Failure> {
    let outcome = world.run(Operation::Poll { max_records, max_wait: Duration::from_millis(200) })?;
    let Outcome::Polled { records, progress } = outcome else { panic!("{outcome:?}") };
    for record in &records {
        let after = progress.iter().find(|it| it.partition == record.partition).unwrap().position;
        assert!(after > record.offset);
    }
    Ok(records)
}

fn poll_all(world: &mut World, max_records: usize) -> Vec<Consumed> {
    let mut all = Vec::new();
    loop {
        let records = poll(world, max_records).unwrap();
        if records.is_empty() {
            return all;
        }
        all.extend(records);
    }
}

fn numbers(records: &[Consumed], partition: i32) -> Vec<i32> {
    let of = records.iter().filter(|record| record.partition == partition);
    of.map(|record| String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap().parse().unwrap()).collect()
}

#[test]
fn every_record_is_read_once_and_in_order() {
    for max_records in [1, 4, 1_000] {
        let mut world = world(60);
        world.run(assign(OffsetSpec::Earliest)).unwrap();
        let records = poll_all(&mut world, max_records);
        assert_eq!(records.len(), 60);
        for partition in 0..3 {
            let expected: Vec<i32> = (0..60).filter(|n| n % 3 == partition).collect();
            assert_eq!(numbers(&records, partition), expected);
            let offsets: Vec<i64> =
                records.iter().filter(|it| it.partition == partition).map(|it| it.offset.0).collect();
            assert_eq!(offsets, (0..20).collect::<Vec<i64>>());
        }
    }
}

#[test]
fn reading_begins_inside_a_batch() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Offset(Offset(4)))).unwrap();
    let records = poll_all(&mut world, 100);
    for partition in 0..3 {
        let expected: Vec<i32> = (12..30).filter(|n| n % 3 == partition).collect();
        assert_eq!(numbers(&records, partition), expected);
    }
}

#[test]
fn latest_reads_only_what_comes() {
    let mut world = world(9);
    world.run(assign(OffsetSpec::Latest)).unwrap();
    let waiting = world.call(Operation::Poll { max_records: 10, max_wait: Duration::from_secs(5) });
    world.run_for(Duration::from_millis(100));
    assert!(!world.results.contains_key(&waiting));
    world.run(produce("t", 1, "100")).unwrap();
    let Ok(Outcome::Polled { records, .. }) = world.wait(waiting) else { panic!() };
    assert_eq!(numbers(&records, 1), [100]);
}

#[test]
fn a_time_after_everything_is_the_end() {
    let mut world = world(9);
    let outcome = world.run(assign(OffsetSpec::Timestamp(Timestamp(i64::MAX)))).unwrap();
    let Outcome::Assigned { progress } = outcome else { panic!("{outcome:?}") };
    assert!(progress.iter().all(|it| it.position == Offset(3)), "{progress:?}");
}

#[test]
fn a_seek_goes_back_and_drops_what_was_read_ahead() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    let first = poll(&mut world, 1).unwrap();
    let partition = first[0].partition;
    let to = Assignment { topic: "t".to_owned(), partition, from: OffsetSpec::Offset(Offset(7)) };
    world.run(Operation::Seek { to }).unwrap();
    let records = poll_all(&mut world, 100);
    let offsets: Vec<i64> = records.iter().filter(|it| it.partition == partition).map(|it| it.offset.0).collect();
    assert_eq!(offsets, [7, 8, 9]);
}

#[test]
fn an_offset_out_of_range_is_an_error_until_somebody_seeks() {
    let mut world = world(9);
    world.run(assign(OffsetSpec::Offset(Offset(50)))).unwrap();
    for _ in 0..2 {
        let failure = poll(&mut world, 10).unwrap_err();
        assert!(matches!(failure, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }), "{failure:?}");
    }
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    assert_eq!(poll_all(&mut world, 100).len(), 9);
}

#[test]
fn a_new_leader_is_found() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    poll(&mut world, 1).unwrap();
    for partition in 0..3 {
        world.cluster.partition("t", partition).leader = 3 - partition;
        world.cluster.partition("t", partition).epoch = 9;
    }
    assert_eq!(poll_all(&mut world, 3).len(), 29);
}

#[test]
fn the_others_are_asked_until_a_dead_leader_has_a_successor() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    poll(&mut world, 1).unwrap();
    world.kill(1);
    let killed = world.now;
    world.run_for(Duration::from_millis(900));
    for partition in 0..3 {
        world.cluster.partition("t", partition).leader = 2;
        world.cluster.partition("t", partition).epoch = 9;
    }
    assert_eq!(poll_all(&mut world, 3).len(), 29);
    assert!(world.now.since(killed) < Duration::from_secs(2), "after {:?}", world.now.since(killed));
}

#[test]
fn lost_fetches_are_asked_again() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    let mut turn = 0;
    world.script = Box::new(move |_, _, request| {
        turn += usize::from(request.header.api_key == ApiKey::Fetch);
        match (request.header.api_key, turn % 3) {
            (ApiKey::Fetch, 0) => Deed::Close,
            (ApiKey::Fetch, 1) => Deed::Refuse(ErrorCode::NotLeaderOrFollower),
            _ => Deed::Answer,
        }
    });
    let mut records = Vec::new();
    while records.len() < 30 {
        records.extend(poll(&mut world, 7).unwrap());
    }
    for partition in 0..3 {
        let expected: Vec<i32> = (0..30).filter(|n| n % 3 == partition).collect();
        assert_eq!(numbers(&records, partition), expected);
    }
}

#[test]
fn large_fetch_times_out_only_if_it_stalls() {
    let timeout = config().request_timeout;
    for (pause, expected) in [(Duration(timeout.0 / 2), 1), (Duration(timeout.0 * 2), 0)] {
        let mut world = world(0);
        world.run(produce("t", 0, &"x".repeat(800_000))).unwrap();
        world.cut = Box::new(|rest| rest.min(100_000));
        world.pause = pause;
        let partition = Assignment { topic: "t".to_owned(), partition: 0, from: OffsetSpec::Earliest };
        world.run(Operation::Assign { partitions: vec![partition] }).unwrap();
        let outcome = world.run(Operation::Poll { max_records: 1, max_wait: Duration(timeout.0 * 6) });
        let Ok(Outcome::Polled { records, .. }) = outcome else { panic!("{outcome:?}") };
        assert_eq!(records.len(), expected);
    }
}

#[test]
fn one_poll_at_a_time() {
    let mut world = world(0);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    let operation = Operation::Poll { max_records: 1, max_wait: Duration::from_millis(300) };
    let first = world.call(operation.clone());
    let second = world.run(operation).unwrap_err();
    assert!(matches!(second, Failure::Definite { error: ErrorCode::InvalidRequest, .. }), "{second:?}");
    let Ok(Outcome::Polled { records, .. }) = world.wait(first) else { panic!() };
    assert_eq!(records, []);
}

#[test]
fn a_partition_that_is_not_assigned_can_not_be_sought() {
    let mut world = world(0);
    let to = Assignment { topic: "t".to_owned(), partition: 0, from: OffsetSpec::Earliest };
    let failure = world.run(Operation::Seek { to }).unwrap_err();
    assert!(matches!(failure, Failure::Definite { error: ErrorCode::InvalidRequest, .. }), "{failure:?}");
}

#[test]
fn whoever_waits_can_ask_why() {
    let mut world = world(30);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    assert_eq!(poll_all(&mut world, 100).len(), 30);
    assert_eq!(world.client.retriable_errors(), []);
    let leaders: Vec<i32> = (0..3).map(|partition| world.cluster.partition("t", partition).leader).collect();
    world.script = Box::new(|_, _, _| Deed::Refuse(ErrorCode::KafkaStorageError));
    assert_eq!(poll(&mut world, 10).unwrap(), []);
    let told: Vec<String> = world.client.retriable_errors().iter().map(ToString::to_string).collect();
    let all = (0..3).zip(leaders).map(|(at, leader)| format!("KAFKA_STORAGE_ERROR for t-{at} from broker {leader}"));
    assert_eq!(told, all.collect::<Vec<_>>());
    // A batch that is refused again and again, too.
    world.call(produce("t", 1, "1000"));
    world.run_for(Duration::from_millis(300));
    assert!(world.client.retriable_errors().len() == 4, "{:?}", world.client.retriable_errors());
    world.script = Box::new(|_, _, _| Deed::Answer);
    assert_eq!(poll_all(&mut world, 100).len(), 1);
    assert_eq!(world.client.retriable_errors(), []);
}

#[test]
fn partition_without_a_leader_does_not_delay_the_others() {
    let mut world = world(6);
    let down = world.cluster.partition("t", 0).leader;
    world.kill(down);
    let Operation::Assign { partitions } = assign(OffsetSpec::Earliest) else { unreachable!() };
    world.run(Operation::AssignEach { partitions }).unwrap();
    let records = poll_all(&mut world, 100);
    assert_eq!([0, 1, 2].map(|partition| numbers(&records, partition)), [vec![], vec![1, 4], vec![2, 5]]);

    world.cluster.partition("t", 0).leader = world.cluster.partition("t", 1).leader;
    world.cluster.partition("t", 0).epoch += 1;
    world.run_for(Duration::from_secs(2));
    assert_eq!(numbers(&poll_all(&mut world, 100), 0), [0, 3]);
}

/// A pool that is always scarce, and that refuses two of three requests.
#[derive(Debug, Default)]
struct ScarceAccount {
    requests: usize,
}

impl MemoryAccount for ScarceAccount {
    fn set(&mut self, _: usize) {}

    fn admit(&mut self, _: Work) -> Option<usize> {
        self.requests += 1;
        self.requests.is_multiple_of(3).then_some(0)
    }

    fn is_scarce(&self) -> bool {
        true
    }
}

#[test]
fn consumer_that_waits_for_memory_and_is_evicted_reads_every_record_once() {
    let memory = MemoryPool(Some(|| Box::new(ScarceAccount::default())));
    let mut world = World::new(Config { memory, ..config() }, world(30).cluster);
    world.run(assign(OffsetSpec::Earliest)).unwrap();
    let mut records = Vec::new();
    for _ in 0..30 {
        let outcome = world.run(Operation::Poll { max_records: 1, max_wait: Duration::from_secs(5) }).unwrap();
        let Outcome::Polled { records: polled, .. } = outcome else { panic!("{outcome:?}") };
        records.extend(polled);
        world.run_for(Duration::from_secs(1));
        let outcome = world.run(Operation::Poll { max_records: 1, max_wait: Duration::ZERO }).unwrap();
        assert!(
            matches!(outcome, Outcome::Polled { records, .. } if records.is_empty()),
            "an idle consumer kept records"
        );
    }
    for partition in 0..3 {
        assert_eq!(numbers(&records, partition), (partition..30).step_by(3).collect::<Vec<_>>());
    }
}
