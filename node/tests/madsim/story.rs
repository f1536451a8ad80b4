//! The plan of a run: all machines start; faults for a while; then nothing is broken and clients must get on; then all is read.

use std::time::Duration;

use tidelog_broker::broker::Settings;
use tidelog_client::GroupProtocol;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::rng::Rng;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::Report;
use crate::clients::{Fixture, PARTITIONS, Stage, consume, create_topic, produce, read_everything};
use crate::group::Group;
use crate::machines::{JOINER, Machines, brokers, client, founders};
use crate::moves::move_partitions;
use crate::prober::probe;
use crate::witness::Witness;

const PRODUCERS: u8 = 3;
const CONSUMERS: u8 = 1;
const PROBERS: u8 = 2;
const CLIENTS: u8 = PRODUCERS + CONSUMERS + PROBERS;
const MEMBERS: u8 = PARTITIONS as u8;
/// How many faults follow one another.
const FAULTS: u64 = 8;
/// How long a cluster of which nothing is broken may take to be ready.
const READY_MAX: Duration = Duration::from_secs(30);
/// How long those that were slowed down by faults may take to catch up: madsim tries a clogged way again after 10 s at most.
const SETTLE: Duration = Duration::from_secs(15);
/// How long it must go well then.
const CALM: Duration = Duration::from_secs(12);
/// How long a broker may say that it is not ready because a partition has no leader: leaders move at any time to where they are preferred.
const ELECTED_AGAIN: Duration = Duration::from_secs(3);
/// How long a broker may be dead before those that heard it know.
const MISSED_AFTER: Duration = Duration::from_secs(1);
/// How long the moves and the group's last rebalance may take after the faults. A member whose request to leave was lost
/// keeps its partitions for 45 s.
const CONVERGED_AFTER: Duration = Duration::from_secs(60);

// The streams of a seed.
const STREAM_SETTINGS: u64 = 1;
const STREAM_FAULTS: u64 = 2;
const STREAM_CLIENTS: u64 = 3;

/// Runs one seed to its end.
pub(crate) async fn tell(seed: u64) -> Report {
    let witness = Witness::default();
    let mut rng = Rng::stream(seed, &[STREAM_SETTINGS]);
    let (settings, bytes_max) = settings(&mut rng);
    let machines = Machines::start(&witness, &settings);
    let fixture = Fixture::new(&witness);
    all_ready(&machines, &witness, founders(), "at first").await;

    let of_client = |number: u8| Rng::stream(seed, &[STREAM_CLIENTS, number.into()]);
    let operator = client(200);
    operator.spawn(create_topic(of_client(200))).await.expect("nobody kills a client");
    let running = start_clients(&fixture, bytes_max, of_client);
    let group = Group::default();
    let protocol = GroupProtocol::ALL[seed as usize % 2];
    let join =
        |number| client(number).spawn(group.clone().consume(fixture.clone(), number, protocol, of_client(number)));
    let members = (CLIENTS + 1..=CLIENTS + MEMBERS).map(join).collect();
    let moves = operator.spawn(move_partitions(of_client(202)));

    let mut rng = Rng::stream(seed, &[STREAM_FAULTS]);
    let resets = faults(&machines, &mut rng).await;
    group.state().is_stable = true;
    all_ready(&machines, &witness, brokers(), "after the faults").await;
    sleep(SETTLE).await;
    if timeout(CONVERGED_AFTER, moves).await.is_err() {
        fixture.wrong("a partition move does not finish".to_owned());
    }
    if !machines.until(CONVERGED_AFTER, || group.is_balanced()).await {
        fixture.wrong(format!("the group's assignment stays at {:?}", group.state().assignments));
    }

    fixture.enter(Stage::Calm);
    let owed = witness.seen().owed();
    sleep(CALM).await;
    witness.seen().overdue(&owed);
    fixture.enter(Stage::Faults);
    one_is_missed(&machines, &witness, &mut rng).await;
    all_ready(&machines, &witness, brokers(), "after the last kill").await;

    fixture.enter(Stage::Drain);
    for (number, client) in running {
        match timeout(Duration::from_secs(90), client).await {
            Ok(ended) => ended.expect("nobody kills a client"),
            Err(_) => fixture.wrong(format!("client {number} does not come to its end")),
        }
    }
    let reading = operator.spawn(read_everything(fixture.clone(), 200, of_client(201)));
    match timeout(Duration::from_secs(60), reading).await {
        Ok(ends) => {
            let checking = group.finish(fixture.clone(), ends.expect("no client is killed"), members, of_client(203));
            operator.spawn(checking).await.expect("no client is killed");
        }
        Err(_) => fixture.wrong("what was written cannot be read to its end".to_owned()),
    }
    look_at(&machines, &witness, &fixture).await;
    for node in brokers() {
        machines.stop(node).await;
    }

    let (acked, read) = fixture.counts();
    let mut wrong = fixture.judge();
    let seen = witness.seen();
    wrong.extend(seen.verdict());
    Report { digest: seen.digest(), acked, read, resets, mutes: seen.mutes, losses: seen.losses, wrong }
}

/// Starts the producers, the consumers and the probers, each on a machine with its number.
fn start_clients(fixture: &Fixture, bytes_max: u64, of_client: impl Fn(u8) -> Rng) -> Vec<(u8, JoinHandle<()>)> {
    let start = |number: u8| {
        let machine = client(number);
        if number <= PRODUCERS {
            machine.spawn(produce(fixture.clone(), number.into(), of_client(number), bytes_max))
        } else if number <= PRODUCERS + CONSUMERS {
            machine.spawn(consume(fixture.clone(), number.into(), of_client(number)))
        } else {
            machine.spawn(probe(fixture.clone(), of_client(number)))
        }
    };
    (1..=CLIENTS).map(|number| (number, start(number))).collect()
}

/// How large everything is in this run: brokers' sizes, and the largest record.
fn settings(rng: &mut Rng) -> (Settings, u64) {
    // A follower that is behind copies faster than clients write.
    // What clients write there is old.
    let topics = [("retention.ms".to_owned(), "-1".to_owned())];
    let small = Settings { copy_piece_bytes: 32 * 1024, topics: topics.clone().into(), ..Settings::simulation() };
    if rng.per_mille(500) {
        return (small, 20_000);
    }
    let large = Settings {
        topics: topics.into(),
        journal_file_bytes: 2 * 1024 * 1024,
        journal_rest_bytes: 4 * 1024 * 1024,
        unwritten_bytes_max: 256 * 1024,
        segment_allocate_bytes: 1024 * 1024,
        checkpoint_bytes: 1024 * 1024,
        window_bytes: 512 * 1024,
        ..small
    };
    (large, 300_000)
}

async fn all_ready(machines: &Machines, witness: &Witness, nodes: impl Iterator<Item = NodeId>, when: &str) {
    let nodes: Vec<NodeId> = nodes.collect();
    let ready = || nodes.iter().all(|node| witness.seen().ready.contains(node));
    if !machines.until(READY_MAX, ready).await {
        let waiting: Vec<NodeId> = nodes.into_iter().filter(|node| !witness.seen().ready.contains(node)).collect();
        witness.seen().wrong.push(format!("{when}: {waiting:?} are not ready after {READY_MAX:?}"));
    }
}

/// Injects the faults, and starts the joiner between two of them. Returns the number of connections that were reset.
async fn faults(machines: &Machines, rng: &mut Rng) -> u64 {
    let mut resets = 0;
    let joins_at = rng.below(FAULTS / 2);
    let mut started: Vec<NodeId> = founders().collect();
    for nth in 0..FAULTS {
        sleep(Duration::from_millis(rng.between(100, 3_000))).await;
        if nth == joins_at {
            machines.restart(JOINER);
            started.push(JOINER);
            // The next fault may interrupt the join.
            sleep(Duration::from_millis(rng.between(10, 300))).await;
        }
        resets += fault(machines, &started, rng).await;
    }
    resets
}

/// One fault, from its beginning to its end. Gives how many connections were reset.
async fn fault(machines: &Machines, all: &[NodeId], rng: &mut Rng) -> u64 {
    let node = *rng.pick(all).expect("there are brokers");
    let others: Vec<NodeId> = all.iter().copied().filter(|other| *other != node).collect();
    let other = *rng.pick(&others).expect("there are brokers");
    let long = Duration::from_millis(rng.between(50, 8_000));
    match rng.below(7) {
        0 => {
            machines.examine(node, &["/metrics"]).await;
            machines.kill(node);
            sleep(long).await;
            machines.restart(node);
            0
        }
        1 => {
            machines.examine(node, &["/metrics"]).await;
            machines.stop(node).await;
            sleep(long / 4).await;
            machines.restart(node);
            0
        }
        2 => {
            machines.isolate(node, true);
            sleep(long).await;
            machines.isolate(node, false);
            others.iter().map(|other| machines.cut(node, *other)).sum()
        }
        3 => {
            machines.clog(node, other, true);
            sleep(long).await;
            machines.clog(node, other, false);
            // Brokers wait no longer than a few seconds for TCP to acknowledge what was sent.
            if rng.per_mille(700) { machines.cut(node, other) } else { 0 }
        }
        4 => {
            machines.pause(node, true);
            sleep(long / 2).await;
            machines.pause(node, false);
            0
        }
        5 => {
            let mut resets = 0;
            for _ in 0..rng.between(1, 10) {
                resets += machines.cut(node, other);
                sleep(Duration::from_millis(rng.between(1, 300))).await;
            }
            resets
        }
        _ => {
            let mut resets = 0;
            for _ in 0..rng.between(1, 10) {
                resets += machines.cut_client(node, rng.between(1, (CLIENTS + MEMBERS).into()) as u8);
                sleep(Duration::from_millis(rng.between(1, 300))).await;
            }
            resets
        }
    }
}

/// Kills a broker while nothing else is broken: the brokers that heard it have to be told that it is lost.
async fn one_is_missed(machines: &Machines, witness: &Witness, rng: &mut Rng) {
    let all: Vec<NodeId> = brokers().collect();
    let dead = *rng.pick(&all).expect("there are brokers");
    let others: Vec<NodeId> = brokers().filter(|node| *node != dead).collect();
    for node in &others {
        if !witness.seen().hears(*node, dead) {
            witness.seen().wrong.push(format!("broker {node} does not hear broker {dead}, and nothing is broken"));
        }
    }
    machines.examine(dead, &["/metrics"]).await;
    machines.kill(dead);
    let deaf = || others.iter().filter(|node| witness.seen().hears(**node, dead)).copied().collect::<Vec<_>>();
    if !machines.until(MISSED_AFTER, || deaf().is_empty()).await {
        let deaf = deaf();
        let wrong = format!("broker {dead} is dead for {MISSED_AFTER:?}, and nobody told {deaf:?}");
        witness.seen().wrong.push(wrong);
    }
    sleep(Duration::from_millis(rng.between(100, 3_000))).await;
    machines.restart(dead);
}

/// At the end, when all clients have gone: no client is connected, no broker was refused, and every broker says that all is well.
async fn look_at(machines: &Machines, witness: &Witness, fixture: &Fixture) {
    for node in brokers() {
        if !machines.until(Duration::from_secs(5), || witness.seen().clients(node) == 0).await {
            let clients = witness.seen().clients(node);
            fixture.wrong(format!("broker {node} has {clients} clients, and all have gone"));
        }
    }
    for node in brokers() {
        if let Err(why) = machines.ready_soon(node, ELECTED_AGAIN).await {
            fixture.wrong(why);
        }
        machines.examine(node, &["/livez", "/metrics"]).await;
    }
}
