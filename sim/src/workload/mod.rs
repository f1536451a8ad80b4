//! What the clients of a run do: one that makes topics, some that write, some that read, and those that come after the heal.

mod compacted_topic;
mod connect;
mod consumer;
mod final_reader;
mod group_member;
pub(crate) mod history;
pub(crate) mod incarnations;
mod invalid_requests;
mod long_poll;
mod misbehaving_members;
mod model_check;
mod multi_client;
mod operator;
mod producer;
pub(crate) mod program;
mod rare_requests;
mod raw_connections;
mod raw_member;
mod raw_producer;
pub(crate) mod sequence_gaps;
pub(crate) mod shared_state;
mod stalled_rebalance;
mod static_member_fencing;
mod topic_admin;
mod topic_lifecycle;
mod topic_round_trip;
mod write_probe;

use tidelog_core::client::Config;
use tidelog_core::mutants::Mutants;
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;

use crate::random::streams;
use crate::scenario::{Scenario, TableSpec};
use crate::workload::program::{Program, client_config};

/// Streams of the clients that come after the heal begin here.
const AFTER_HEAL: u64 = 1_000;
/// The stream of the operator.
const OPERATOR: u64 = 900;

/// Of the streams of a group, that of its strays.
const STRAYS: u64 = 900;
/// Of these, that of two who have one name.
const TWINS: u64 = 901;

/// The clients of a scenario. Where a process has several, a planted bug of clients is handed to them here.
pub(crate) fn programs(scenario: &Scenario, mutants: Mutants) -> Vec<Box<dyn Program>> {
    let mut programs: Vec<Box<dyn Program>> = Vec::new();
    let patience = &scenario.patience;
    let lend = |nth: usize, config: &mut Config| {
        if patience.has(nth) {
            patience.lend(config);
        }
    };
    let mut next = 0;
    let mut stream = || {
        next += 1;
        Rng::stream(scenario.seed, &[streams::WORKLOAD, next])
    };
    let mut rng = stream();
    let config = client_config(scenario, "admin", &mut rng);
    let mut admin = topic_lifecycle::Admin::new(scenario, config, rng);
    admin.configure(|config| lend(0, config));
    programs.push(Box::new(admin));
    for (nth, spec) in (0..).zip(&scenario.producers) {
        let mut rng = stream();
        let mut config = client_config(scenario, "producer", &mut rng);
        lend(programs.len(), &mut config);
        let odd = producer::OddTimes::new(scenario, nth);
        programs.push(Box::new(producer::Producer::new(spec.clone(), config, rng, odd, scenario.expires_producers())));
    }
    for spec in &scenario.consumers {
        let mut rng = stream();
        let mut config = client_config(scenario, "consumer", &mut rng);
        let poll = patience.has(programs.len()).then_some(patience.poll);
        lend(programs.len(), &mut config);
        programs.push(Box::new(consumer::Consumer::new(spec.clone(), poll, config, rng)));
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::WORKLOAD, OPERATOR]);
    let config = client_config(scenario, "operator", &mut rng);
    programs.push(Box::new(operator::Operator::new(config, rng, scenario.older.then_some(scenario.versions().1))));
    if scenario.inquiries > 0 {
        let mut rng = Rng::stream(scenario.seed, &[streams::RARE_REQUESTS, 1]);
        let config = client_config(scenario, "inquirer", &mut rng);
        let floods = Rng::stream(scenario.seed, &[streams::RARE_REQUESTS, 2]);
        let inquirer = rare_requests::Inquirer::new(scenario.inquiries, scenario.brokers, config, (rng, floods));
        programs.push(Box::new(inquirer));
    }
    if let Some(spec) = &scenario.changes {
        let mut rng = Rng::stream(scenario.seed, &[streams::CHANGES, 1]);
        let config = client_config(scenario, "curator", &mut rng);
        programs.push(Box::new(topic_admin::Curator::new(scenario, spec.clone(), config, rng)));
    }
    programs.extend(scenario.table.iter().flat_map(|spec| readers_and_writers(scenario, spec)));
    for (nth, spec) in (1..).zip(&scenario.raw) {
        let mut rng = Rng::stream(scenario.seed, &[streams::RAW, nth]);
        let config = client_config(scenario, "raw", &mut rng);
        programs.push(Box::new(raw_producer::Raw::new(spec.clone(), scenario.brokers, config, rng)));
    }
    for (group, spec) in (0..).zip(&scenario.groups) {
        let members = (0..spec.members).map(|nth| group_member(scenario, group_member::Who { group, nth: Some(nth) }));
        if spec.together && spec.members > 0 {
            programs.push(Box::new(multi_client::Process::new(members.collect(), mutants)));
        } else {
            programs.extend(members);
        }
        if spec.strays > 0 {
            let mut rng = Rng::stream(scenario.seed, &[streams::GROUPS, group.into(), STRAYS]);
            let config = client_config(scenario, "strays", &mut rng);
            programs.push(Box::new(misbehaving_members::Strays::new(
                spec.clone(),
                group,
                scenario.brokers,
                config,
                rng,
            )));
            let mut rng = Rng::stream(scenario.seed, &[streams::GROUPS, group.into(), TWINS]);
            let config = client_config(scenario, "twins", &mut rng);
            programs.push(Box::new(static_member_fencing::Twins::new(
                spec.clone(),
                group,
                scenario.brokers,
                config,
                rng,
            )));
        }
    }
    programs.extend(connect_worker(scenario, mutants));
    programs
}

/// A worker with connectors, if there is one.
fn connect_worker(scenario: &Scenario, mutants: Mutants) -> Option<Box<dyn Program>> {
    let spec = scenario.connect.clone()?;
    let mut rng = Rng::stream(scenario.seed, &[streams::CONNECT, 1]);
    let config = Config { mutants, ..client_config(scenario, "connect", &mut rng) };
    Some(Box::new(connect::Worker::new(spec, scenario.brokers, config, rng)))
}

/// Who writes a table, and who reads it.
fn readers_and_writers(scenario: &Scenario, spec: &TableSpec) -> [Box<dyn Program>; 2] {
    let mut rng = Rng::stream(scenario.seed, &[streams::TABLES, 1]);
    let config = client_config(scenario, "table-writer", &mut rng);
    let writer = compacted_topic::Writer::new(scenario, spec.clone(), config, rng);
    let mut rng = Rng::stream(scenario.seed, &[streams::TABLES, 2]);
    let config = client_config(scenario, "table-reader", &mut rng);
    [Box::new(writer), Box::new(compacted_topic::Reader::new(spec.clone(), config, rng))]
}

/// A member of a group.
fn group_member(scenario: &Scenario, who: group_member::Who) -> Box<dyn Program> {
    let nth = who.nth.map_or(0, |nth| u64::from(nth) + 1);
    let mut rng = Rng::stream(scenario.seed, &[streams::GROUPS, who.group.into(), nth]);
    let mut config = client_config(scenario, "member", &mut rng);
    if who.nth.is_none() {
        // As with the final reader: it may have to read everything.
        config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(64 * 1024);
    }
    let topics = scenario.topics.iter().map(|topic| topic.name.clone()).collect();
    let spec = scenario.groups[who.group as usize].clone();
    Box::new(group_member::Member::new(who, spec, topics, config, rng))
}

/// The last member of each group: it reads on when all others are gone.
pub(crate) fn last_members(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let last = |(group, _)| group_member(scenario, group_member::Who { group, nth: None });
    (0..).zip(&scenario.groups).map(last).collect()
}

/// The client that writes to every partition after the heal, until each has acknowledged.
pub(crate) fn write_probe(scenario: &Scenario) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::WORKLOAD, AFTER_HEAL]);
    let mut config = client_config(scenario, "prober", &mut rng);
    if scenario.patience.after_heal {
        scenario.patience.lend(&mut config);
    }
    Box::new(write_probe::Prober::new(config, scenario.expires_producers()))
}

/// Another prober, for an act after the heal: it waits for its answers.
pub(crate) fn liveness_write_probe(scenario: &Scenario, act: usize) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 1]);
    let mut config = client_config(scenario, "prober", &mut rng);
    scenario.patience.lend(&mut config);
    Box::new(write_probe::Prober::new(config, scenario.expires_producers()))
}

/// The writer of an act after the heal, which has the table compacted.
pub(crate) fn compaction_check(scenario: &Scenario, act: usize) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 6]);
    Box::new(compacted_topic::Sweeper::new(client_config(scenario, "sweeper", &mut rng)))
}

/// The operator of an act after the heal.
pub(crate) fn topic_round_trip(scenario: &Scenario, act: usize) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 3]);
    let mut config = client_config(scenario, "manager", &mut rng);
    scenario.patience.lend(&mut config);
    let replication = scenario.brokers.min(3) as i16;
    Box::new(topic_round_trip::Manager::new(config, format!("act-{act}"), replication))
}

/// The client of an act after the heal that makes every mistake.
pub(crate) fn invalid_requests(scenario: &Scenario, act: usize) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 4]);
    let config = client_config(scenario, "novice", &mut rng);
    Box::new(invalid_requests::Novice::new(scenario.brokers, config, rng))
}

/// The client of the last act, which holds the answers to so many requests against a model.
pub(crate) fn model_checker(scenario: &Scenario, requests: u32) -> Box<dyn Program> {
    let config = client_config(scenario, "examiner", &mut Rng::stream(scenario.seed, &[streams::MODEL_CHECK, 2]));
    Box::new(model_check::Examiner::new(
        scenario,
        requests,
        config,
        Rng::stream(scenario.seed, &[streams::MODEL_CHECK, 1]),
    ))
}

/// The client of an act after the heal that comes to a group where others hold it up.
pub(crate) fn stalled_rebalance(scenario: &Scenario, act: usize) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 5]);
    let config = client_config(scenario, "newcomer", &mut rng);
    Box::new(stalled_rebalance::Newcomer::new(scenario.brokers, config, rng))
}

/// The consumer of an act after the heal: it waits for what comes, in fetches as long as `wait`.
pub(crate) fn long_poll_consumer(scenario: &Scenario, act: usize, wait: u64) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::LIVENESS_CLIENTS, act as u64, 2]);
    let mut config = client_config(scenario, "listener", &mut rng);
    scenario.patience.lend(&mut config);
    config.fetch_max_wait = Duration::from_micros(wait);
    // Any batch is longer: who wants so much waits no longer than who wants a byte.
    config.fetch_min_bytes = if rng.per_mille(500) { 50 } else { 1 };
    Box::new(long_poll::Listener::new(config, wait))
}

/// A fresh consumer that reads every partition from start to end.
pub(crate) fn final_reader(scenario: &Scenario) -> Box<dyn Program> {
    let mut rng = Rng::stream(scenario.seed, &[streams::WORKLOAD, AFTER_HEAL + 1]);
    let mut config = client_config(scenario, "final-reader", &mut rng);
    // A record per fetch is a fine thing to test, but not with everything that was ever written.
    config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(64 * 1024);
    if scenario.patience.after_heal {
        scenario.patience.lend(&mut config);
    }
    Box::new(final_reader::Reader::new(config))
}
