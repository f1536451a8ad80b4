//! The life of a query, and what it does when its topics or its state are not as it left them.

use tidelog_client::{Consumed, ErrorCode, Failure, Offset, Operation, Outcome, Reassignment, Record, call};
use tidelog_connect::shared::{SharedRequest, SharedResponse};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Timestamp;
use tidelog_sql_connect::{Cluster, PrepareError, QuerySpec, QueryState, Round, connector_name};

use crate::world::{STREAM, World};

const FILTER: &str = "CREATE OR REPLACE STREAM f WITH (KAFKA_TOPIC='out') AS SELECT k, v FROM s WHERE v > 0;";
const SUM: &str = "CREATE OR REPLACE TABLE t WITH (KAFKA_TOPIC='out') AS SELECT k, SUM(v) AS v FROM s GROUP BY k;";

/// Starts a query, and waits until it has processed the value 1.
fn running(statement: &str) -> World {
    let mut world = World::new();
    world.sql(statement);
    process(&mut world, 1, 1);
    world
}

/// Produces a value, and waits until the query has read `count` records in all.
fn process(world: &mut World, value: i64, count: u64) {
    world.produce(0, &[value]);
    world.wait_for(|status| status.counters.read == count);
}

fn pause(world: &mut World) {
    world.sql("PAUSE ALL;");
    world.wait_for(|status| status.task_state == "PAUSED");
}

fn failure(world: &mut World) -> String {
    world.wait_for(|status| status.state == QueryState::Failed).problem.unwrap()
}

fn topics(world: &mut World) -> Vec<String> {
    let Outcome::Cluster { topics, .. } = world.run(Operation::Describe { topics: None }) else { panic!() };
    topics.into_iter().map(|topic| topic.name).collect()
}

#[test]
fn query_starts_at_the_end_of_a_stream_and_reports_what_it_does() {
    let mut world = World::new();
    world.produce(0, &[9]);
    world.sql(FILTER);
    world.produce(0, &[1, -2, 3]);
    let record = Record { value: Some("{".into()), ..Record::default() };
    world.run(Operation::Produce { topic: "in".to_owned(), partition: Some(0), record });
    let status = world.wait_for(|status| status.counters.read == 4 && status.lag == Some(0));
    assert_eq!((status.state, status.counters.written), (QueryState::Running, 2));
    assert_eq!(Vec::from_iter(status.counters.errors), [("undecodable".to_owned(), 1)]);
    assert_eq!(status.positions, [("in".to_owned(), 0, 5)]);
    assert_eq!(world.output(), [1, 3]);

    let service = world.cluster.service().clone();
    let errors = world.read(&service.error_topic(&world.query()));
    let error: serde_json::Value = serde_json::from_slice(errors[0].value.as_ref().unwrap()).unwrap();
    assert_eq!((errors.len(), error["offset"].as_i64()), (1, Some(4)));
    world.pass(300);
    let positions = world.run(Operation::GroupPositions { group: service.consumer_group(&world.query()) });
    assert_eq!(positions, Outcome::Positions { positions: vec![("in".to_owned(), 0, Offset(5))] });
}

#[test]
fn new_task_copies_the_last_positions_of_the_former_one_to_the_group() {
    let mut world = running(FILTER);
    process(&mut world, 2, 2);
    world.sql(&FILTER.replace("v > 0", "v > 1"));
    world.pass(300);
    let group = world.cluster.service().consumer_group(&world.query());
    let positions = world.run(Operation::GroupPositions { group });
    assert_eq!(positions, Outcome::Positions { positions: vec![("in".to_owned(), 0, Offset(2))] });
}

#[test]
fn write_on_an_old_catalog_is_refused() {
    let mut world = World::new();
    let late = world.prepare(SUM).unwrap();
    world.sql(FILTER);
    let SharedResponse::Conflict(state) = world.request(SharedRequest::Write(late)) else { panic!("it was written") };
    assert_eq!(Vec::from_iter(state.tasks.into_keys()), ["CSAS_F_0-0"]);
}

#[test]
fn replaced_query_keeps_its_position_and_state() {
    let mut world = running(SUM);
    assert_eq!(world.prepare(SUM), None);
    pause(&mut world);
    world.sql(&SUM.replace("FROM s", "FROM s WHERE v < 100"));
    world.produce(0, &[100]);
    world.sql("RESUME ALL;");
    process(&mut world, 2, 3);
    assert_eq!(world.output(), [1, 3]);
}

#[test]
fn gap_fails_the_query_until_resume_accepts_it() {
    let mut world = running(FILTER);
    for (round, first) in [(1, 1), (2, 4)] {
        pause(&mut world);
        world.produce(0, &[7, 8, 10 * round]);
        world.run(Operation::DeleteRecords { topic: "in".to_owned(), partition: 0, before: Some(Offset(first + 2)) });
        world.sql("RESUME ALL;");
        let expected = format!("offsets {first} to {} of in-0 were deleted before they were read: RESUME", first + 1);
        let problem = failure(&mut world);
        assert!(problem.starts_with(&expected), "{problem}");
        world.sql("RESUME ALL;");
        let status = world.wait_for(|status| status.counters.written == 1 + round as u64);
        assert_eq!(status.counters.errors["gap"], round as u64);
    }
    assert_eq!(world.output(), [1, 10, 20]);
}

#[test]
fn running_query_continues_where_its_truncated_input_diverges() {
    let mut world = World::with_brokers(3);
    world.sql(SUM);
    process(&mut world, 1, 1);
    process(&mut world, 2, 2);
    world.recover_input();
    process(&mut world, 10, 3);
    assert_eq!(world.output(), [1, 3, 13]);
    assert!(world.process.log.contains("in-0 was truncated, and has lost its records at offsets 0 to 1"));
}

#[test]
fn paused_query_continues_where_its_truncated_input_diverges() {
    for has_read in [true, false] {
        let mut world = World::with_brokers(3);
        world.produce(0, &[9]);
        world.sql(FILTER);
        world.produce(0, if has_read { &[-1] } else { &[] });
        world.wait_for(|status| status.lag == Some(0) && status.counters.read == u64::from(has_read));
        world.pass(200);
        pause(&mut world);
        world.recover_input();
        world.produce(0, &[10, 20, 30]);
        world.sql("RESUME ALL;");
        let status = world.wait_for(|status| status.counters.written > 0 && status.lag == Some(0));
        assert_eq!(world.output(), [10, 20, 30]);
        assert_eq!(status.counters.errors["truncation"], 1);
    }
}

#[test]
fn recreated_input_fails_the_query_until_its_stream_is_replaced() {
    let mut world = running(SUM);
    world.recreate("in");
    world.produce(0, &[10, 20]);
    let problem = failure(&mut world);
    assert!(problem.starts_with("topic in was deleted and created again") && problem.ends_with("for S"), "{problem}");
    assert_eq!(world.output(), [1]);
    world.sql(&format!("CREATE OR REPLACE {STREAM}"));
    world.wait_for(|status| status.counters.read == 3);
    assert_eq!(world.output().last(), Some(&31));
}

#[test]
fn replacing_a_stream_leaves_the_queries_of_other_streams_on_its_topic_alone() {
    let mut world = running(FILTER);
    let other = format!("CREATE OR REPLACE {}", STREAM.replace("STREAM s", "STREAM other"));
    world.sql(&other);
    world.recreate("in");
    assert!(world.prepare(&other).unwrap().connectors.is_empty());
    assert_eq!(world.prepare(&format!("CREATE OR REPLACE {STREAM}")).unwrap().connectors.len(), 1);
}

#[test]
fn query_on_flink_is_bound_to_its_kafka_cluster() {
    let mut world = World::new();
    world.session.set("tidelog.engine", Some("flink")).unwrap();
    let (settings, _) = world.prepare(FILTER).unwrap().connectors.into_values().flatten().next().unwrap();
    let Outcome::Cluster { cluster_id, .. } = world.run(Operation::Describe { topics: None }) else { panic!() };
    assert_eq!(Some(QuerySpec::read(&settings).unwrap().binding.cluster_id), cluster_id);
}

#[test]
fn failure_at_a_bad_record_does_not_quote_it() {
    let mut world = World::new();
    world.session.set("errors.tolerance", Some("none")).unwrap();
    world.sql(FILTER);
    let record = Record { value: Some(r#"{"v":"secret"}"#.into()), ..Record::default() };
    world.run(Operation::Produce { topic: "in".to_owned(), partition: Some(0), record });
    let problem = failure(&mut world);
    assert!(
        problem.contains("in-0 at offset 0 has the problem undecodable") && !problem.contains("secret"),
        "{problem}"
    );
}

#[test]
fn deleted_output_stops_the_query_until_it_is_replaced() {
    let mut world = running(FILTER);
    world.run(Operation::DeleteTopic { name: "out".to_owned() });
    world.produce(0, &[2]);
    let is_explained = |problem: &String| problem.starts_with("topic out does not exist: create it");
    world.wait_for(|status| status.problem.as_ref().is_some_and(is_explained) && status.state != QueryState::Running);
    world.create("out", 1);
    world.sql(FILTER);
    process(&mut world, 3, 3);
    assert_eq!(world.output(), [2, 3]);
}

#[test]
fn lost_changelog_is_never_replaced_by_empty_state() {
    let mut world = running(SUM);
    pause(&mut world);
    let changelog = world.cluster.service().changelog_topic(&world.query());
    world.recreate(&changelog);
    world.produce(0, &[2]);
    world.sql(SUM);
    world.sql("RESUME ALL;");
    let problem = failure(&mut world);
    assert!(problem.contains(&changelog) && problem.contains("its state is lost"), "{problem}");
    assert_eq!(world.output(), [1]);
}

#[test]
fn emptied_changelog_fails_a_query_without_a_local_store() {
    let mut world = running(SUM);
    pause(&mut world);
    let topic = world.cluster.service().changelog_topic(&world.query());
    let configs = vec![("cleanup.policy".to_owned(), Some("delete".to_owned()))];
    world.run(Operation::AlterTopic { name: topic.clone(), configs });
    world.run(Operation::DeleteRecords { topic, partition: 0, before: None });
    world.process.stores.clear();
    world.sql("RESUME ALL;");
    let problem = failure(&mut world);
    assert!(problem.contains("the state is that of step 0"), "{problem}");
}

#[test]
fn foreign_and_old_stores_are_restored_from_the_changelog() {
    let mut world = running(SUM);
    let name = connector_name(&world.query());
    // The checkpoint has the id of the changelog, an offset, a time from byte 24, and the cluster id from byte 32.
    let cases = [(0, "of another changelog"), (26, "older than half"), (32, "of another cluster")];
    for (count, (byte, reason)) in (2..).zip(cases) {
        pause(&mut world);
        let entries = &mut world.process.stores.get_mut(&name).unwrap().entries.0;
        let mut checkpoint = entries[&[u8::MAX][..]].to_vec();
        checkpoint[byte] ^= 1;
        entries.clear();
        entries.insert(vec![u8::MAX].into(), checkpoint.into());
        world.sql("RESUME ALL;");
        process(&mut world, 1, count);
        assert!(world.process.log.contains(reason), "{reason}");
    }
    assert_eq!(world.output(), [1, 2, 3, 4]);
}

#[test]
fn store_without_a_cluster_id_is_restored_from_the_changelog() {
    let mut world = running(SUM);
    pause(&mut world);
    let name = connector_name(&world.query());
    let entries = &mut world.process.stores.get_mut(&name).unwrap().entries.0;
    entries.get_mut(&[u8::MAX][..]).unwrap().truncate(32);
    world.sql("RESUME ALL;");
    process(&mut world, 2, 2);
    assert!(world.process.log.contains("names no cluster"));
    assert_eq!(world.output(), [1, 3]);
}

#[test]
fn intact_store_is_kept() {
    let mut world = running(SUM);
    pause(&mut world);
    assert_eq!(world.process.stores[&connector_name(&world.query())].entries.0.len(), 3, "a row, a step, a checkpoint");
    world.sql("RESUME ALL;");
    process(&mut world, 2, 2);
    assert_eq!(world.output(), [1, 3]);
    assert!(!world.process.log.contains("from the start of the changelog"));
}

#[test]
fn added_partitions_are_read_but_not_written() {
    let mut world = running(FILTER);
    for name in ["in", "out"] {
        world.run(Operation::CreatePartitions { name: name.to_owned(), partitions: 5 });
    }
    world.produce(4, &[2]);
    world.wait_for(|status| status.counters.read == 2);
    world.sql(&FILTER.replace("v > 0", "v > 1"));
    process(&mut world, 3, 3);
    assert_eq!(world.output(), [1, 2, 3]);
}

#[test]
fn query_pauses_at_its_state_limit_until_that_is_raised() {
    let limited = |limit: &str| SUM.replace("'out'", &format!("'out', STATE_LIMIT='{limit}'"));
    let mut world = running(&limited("1"));
    world.produce(0, &[2]);
    let status = world.wait_for(|status| status.state == QueryState::Paused && status.lag == Some(1));
    assert!(status.problem.unwrap().contains("STATE_LIMIT of 1 bytes"));
    world.sql(&limited("1 MiB"));
    world.wait_for(|status| status.state == QueryState::Running && status.counters.read == 2);
    assert_eq!(world.output(), [1, 3]);
}

#[test]
fn query_pauses_while_its_disk_is_full() {
    let mut world = running(SUM);
    world.process.stores.values_mut().for_each(|store| store.is_full = true);
    let status = world.wait_for(|status| status.state == QueryState::Paused);
    assert_eq!(status.problem.unwrap(), "paused, because the disk is full");
    world.produce(0, &[2]);
    assert_eq!(world.wait_for(|status| status.lag == Some(1)).counters.read, 1);
    world.process.stores.values_mut().for_each(|store| store.is_full = false);
    world.wait_for(|status| status.state == QueryState::Running && status.counters.read == 2);
}

#[test]
fn an_oversized_result_is_skipped_and_an_old_one_gets_an_acceptable_timestamp() {
    let mut world = World::new();
    let configs = [("max.message.bytes", "300"), ("message.timestamp.before.max.ms", "600000")];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    world.run(Operation::AlterTopic { name: "out".to_owned(), configs });
    world.sql(&FILTER.replace("k, v", "k, v, LPAD('', CAST(v AS INT), 'x') AS padding"));
    let record = Record { value: Some(r#"{"v":1}"#.into()), timestamp: Some(Timestamp(5)), ..Record::default() };
    world.run(Operation::Produce { topic: "in".to_owned(), partition: Some(0), record });
    world.produce(0, &[500, 2]);
    let errors = world.wait_for(|status| status.counters.read == 3).counters.errors;
    assert_eq!(Vec::from_iter(errors), [("too_large".to_owned(), 1)]);
    assert_eq!(world.output(), [1, 2]);
}

#[test]
fn query_waits_for_an_unreachable_registry() {
    let mut world = World::new();
    world.sql(&FILTER.replace("'out'", "'out', VALUE_FORMAT='AVRO'"));
    world.produce(0, &[1]);
    let status = world.wait_for(|status| status.problem.is_some() && status.lag == Some(1));
    assert!(status.problem.unwrap().starts_with("waiting for the schema registry"));
    assert_eq!((status.state, status.counters.read), (QueryState::Running, 0));
}

#[test]
fn status_names_the_partition_that_holds_back_the_watermark() {
    let mut world = World::new();
    world.run(Operation::CreatePartitions { name: "in".to_owned(), partitions: 2 });
    world.sql(&SUM.replace("GROUP BY k", "WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL"));
    world.produce(0, &[1]);
    world.pass(100);
    world.produce(0, &[2]);
    let status = world.wait_for(|status| status.counters.read == 2 && status.slowest.is_some());
    assert_eq!((status.slowest, status.counters.written), (Some(("in".to_owned(), 1)), 0));
    world.wait_for(|status| status.counters.written == 1 && status.watermark.is_some());
    assert_eq!(world.output(), [1]);
}

#[test]
fn stream_joins_a_table_of_the_same_topic() {
    let mut world = World::new();
    world.produce(0, &[5]);
    world.sql("CREATE TABLE last (k STRING PRIMARY KEY, v BIGINT) WITH (KAFKA_TOPIC='in', VALUE_FORMAT='JSON');");
    world.sql(
        "CREATE STREAM j WITH (KAFKA_TOPIC='out') AS SELECT s.k, s.v + last.v AS v FROM s JOIN last ON s.k = last.k;",
    );
    process(&mut world, 1, 3);
    assert_eq!(world.output(), [2]);
}

#[test]
fn cleanup_deletes_only_the_topics_of_dropped_queries() {
    let mut world = running(SUM);
    let dropped = world.query();
    world.sql("DROP TABLE t;");
    assert!(world.cluster.is_stopping(&dropped));
    world.clean_up();
    world.sql(SUM);
    process(&mut world, 5, 1);
    world.clean_up();
    assert!(!world.cluster.is_stopping(&dropped) && world.cluster.has_dropped(&connector_name(&dropped)));
    let own: Vec<String> = topics(&mut world).into_iter().filter(|topic| topic.contains("CTAS")).collect();
    assert_eq!(own, ["changelog", "errors", "results"].map(|kind| format!("_tidelog-sql-test-CTAS_T_1-1-{kind}")));
    assert_eq!(world.output(), [1, 5]);
}

#[test]
fn own_topics_have_the_replicas_that_a_moving_output_will_have() {
    let mut world = World::with_brokers(3);
    // The new replica cannot catch up.
    let Outcome::Cluster { topics, .. } = world.run(Operation::Describe { topics: Some(vec!["out".to_owned()]) })
    else {
        panic!()
    };
    let target = topics[0].partitions[0].replicas[0] % 3 + 1;
    world.produce(0, &[1]);
    let change = ("out".to_owned(), 0, Reassignment::Brokers(vec![target]));
    let mut preparation = world.begin(SUM);
    let Ok(Round::Call(describe)) = preparation.next(Vec::new()) else { panic!() };
    let mut results = world.run_all(describe);
    let Ok(Outcome::Cluster { topics, .. }) = &mut results[0] else { panic!("{results:?}") };
    topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.replicas = vec![1, 2]);
    let Ok(Round::Call(lookups)) = preparation.next(results) else { panic!() };
    world.net.cluster.stop(NodeId(target.cast_unsigned()));
    world.run(call::reassign(vec![change]).into_operation());
    assert_eq!(replication_factors(preparation.next(world.run_all(lookups))), [1; 3]);
}

fn replication_factors<T: std::fmt::Debug>(round: Result<Round<T>, PrepareError>) -> Vec<i16> {
    let Ok(Round::Call(calls)) = round else { panic!("{round:?}") };
    let factors = calls.iter().filter_map(|call| match call {
        Operation::CreateTopic { replication_factor, .. } => Some(*replication_factor),
        _ => None,
    });
    factors.collect()
}

#[test]
fn own_topics_have_limited_replicas_if_the_server_cannot_list_moves() {
    let mut world = World::new();
    for (setting, listed, expected) in [(None, 1, -1), (None, 2, 2), (None, 5, 3), (Some(1), 3, 3), (Some(5), 7, 5)] {
        let mut service = world.cluster.service().clone();
        service.set_replicas(setting);
        world.cluster = Cluster::new(service);
        let mut preparation = world.begin(SUM);
        let Ok(Round::Call(describe)) = preparation.next(Vec::new()) else { panic!() };
        let mut results = world.run_all(describe);
        let Ok(Outcome::Cluster { topics, .. }) = &mut results[0] else { panic!("{results:?}") };
        topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.replicas = (1..=listed).collect());
        let Ok(Round::Call(lookups)) = preparation.next(results) else { panic!() };
        let denied = Failure::Definite { error: ErrorCode::ClusterAuthorizationFailed, message: String::new() };
        assert_eq!(replication_factors(preparation.next(vec![Err(denied); lookups.len()])), [expected; 3]);
    }
}

#[test]
fn results_topic_has_only_the_rows_of_its_query() {
    let mut world = running(SUM);
    world.sql("DROP TABLE t;");
    let write = world.prepare(SUM).unwrap();
    let (settings, _) = write.connectors.values().flatten().next().unwrap();
    assert_eq!(settings.get("connector.class"), Some("tidelog.sql.QueryV4"));
    world.sql(SUM);
    process(&mut world, 5, 1);
    world.sql(&SUM.replace("FROM s", "FROM s WHERE v < 100"));
    process(&mut world, 2, 2);
    let results = world.cluster.results_topic("T").unwrap();
    let parts = |records: Vec<Consumed>| Vec::from_iter(records.into_iter().map(|it| (it.key, it.value, it.timestamp)));
    assert_eq!(world.output(), [1, 5, 7]);
    assert_eq!(parts(world.read(&results.name)), parts(world.read("out"))[1..]);

    world.run(Operation::DeleteTopic { name: results.name });
    world.wait_for(|status| status.problem.as_ref().is_some_and(|it| it.contains("its state is lost")));
}

#[test]
fn results_of_old_windows_expire_by_the_time_of_their_writing() {
    let mut world = World::new();
    let configs = vec![("retention.ms".to_owned(), Some("1000000".to_owned()))];
    world.run(Operation::AlterTopic { name: "out".to_owned(), configs });
    world.sql(&SUM.replace("GROUP BY", "WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 1 HOUR) GROUP BY"));
    let record =
        Record { key: Some("a".into()), value: Some("{}".into()), timestamp: Some(Timestamp(5)), ..Record::default() };
    world.run(Operation::Produce { topic: "in".to_owned(), partition: Some(0), record });
    world.wait_for(|status| status.counters.written == 1);
    let name = world.cluster.results_topic("T").unwrap().name;
    let found = world.read(&name).remove(0);
    assert!(found.timestamp > Timestamp(5) && found.headers.len() == 1);
    let Outcome::TopicConfigs { entries, .. } = world.run(Operation::DescribeTopicConfigs { name }) else { panic!() };
    assert!(entries.iter().any(|it| it.name == "retention.ms" && it.value.as_deref() == Some("7200000")));
}

#[test]
fn processing_log_is_created_again_and_never_stops_a_query() {
    const LOG: &str = "default_ksql_processing_log";
    let mut world = running(FILTER);
    assert!(!topics(&mut world).contains(&LOG.to_owned()));
    let skip = |world: &mut World, count| {
        let record = Record { value: Some("{".into()), ..Record::default() };
        world.run(Operation::Produce { topic: "in".to_owned(), partition: Some(0), record });
        world.wait_for(|status| status.counters.read == count);
        world.pass(100);
    };
    for count in [2, 3] {
        skip(&mut world, count);
        let entries = world.read(LOG);
        let entry: serde_json::Value = serde_json::from_slice(entries[0].value.as_ref().unwrap()).unwrap();
        assert_eq!((entries.len(), entry["message"]["deserializationError"]["recordB64"].as_str()), (1, Some("ew==")));
        world.run(Operation::DeleteTopic { name: LOG.to_owned() });
    }
    let configs = vec![("cleanup.policy".to_owned(), "compact".to_owned())];
    world.run(Operation::CreateTopic { name: LOG.to_owned(), partitions: 1, replication_factor: 1, configs });
    skip(&mut world, 4);
    process(&mut world, 2, 5);
    assert_eq!(world.output(), [1, 2]);
    assert!(world.process.log.contains("lacks entries"));
}

#[test]
fn query_starts_after_the_bootstrap_broker_has_left() {
    let mut world = World::new();
    world.net.refusing = "host01";
    world.sql(SUM);
    process(&mut world, 1, 1);
    assert_eq!(world.output(), [1]);
}

#[test]
fn join_waits_for_the_queries_that_write_its_table() {
    let mut world = World::new();
    ["orders", "copy", "prices"].into_iter().for_each(|topic| world.create(topic, 1));
    world.sql("CREATE STREAM o (k STRING KEY, v BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');");
    world.sql("CREATE STREAM y WITH (KAFKA_TOPIC='copy') AS SELECT * FROM s;");
    world.sql("CREATE TABLE p WITH (KAFKA_TOPIC='prices') AS SELECT k, MAX(v) AS v FROM y GROUP BY k;");
    world.sql("CREATE STREAM j WITH (KAFKA_TOPIC='out') AS SELECT o.k, p.v AS v FROM o JOIN p ON o.k = p.k;");
    world.sql("PAUSE CSAS_Y_0;");
    world.pass(200);
    // The order follows more prices than a query writes without merging them.
    let produce = |topic: &str, v: i64| {
        let timestamp = Some(Timestamp(1_000_000 + v));
        let value = Some(format!("{{\"v\":{v}}}").into());
        let record = Record { key: Some("a".into()), value, timestamp, ..Record::default() };
        Operation::Produce { topic: topic.to_owned(), partition: Some(0), record }
    };
    world.run_all((0..1_200).map(|v| produce("in", v)).chain([produce("orders", 1_100)]).collect());
    let status = world.wait_for(|status| status.problem.is_some() || status.counters.read > 0);
    assert_eq!(status.problem.as_deref(), Some("waiting for query CSAS_Y_0 to process its input"));

    world.sql("RESUME CSAS_Y_0;");
    world.wait_for(|status| status.counters.read > 0 && status.lag == Some(0));
    assert_eq!(world.output(), [1_100]);
}

#[test]
fn join_learns_the_end_of_a_snapshot_whose_last_row_has_no_result() {
    let mut world = World::new();
    ["orders", "positive", "prices"].into_iter().for_each(|topic| world.create(topic, 1));
    world.sql("CREATE STREAM o (k STRING KEY, v BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');");
    world.sql("CREATE STREAM y WITH (KAFKA_TOPIC='positive') AS SELECT * FROM s WHERE v > 0;");
    world.sql("CREATE TABLE p WITH (KAFKA_TOPIC='prices') AS SELECT k, MAX(v) AS v FROM y GROUP BY k;");
    world.sql("CREATE STREAM j WITH (KAFKA_TOPIC='out') AS SELECT o.k, o.v AS v FROM o LEFT JOIN p ON o.k = p.k;");
    let produce = |topic: &str, key: &'static str, v: i64, mark: Option<&'static str>| {
        let headers = Vec::from_iter(mark.map(|mark| ("__tidelog.snapshot".into(), Some(mark.into()))));
        let value = Some(format!("{{\"v\":{v}}}").into());
        let record = Record { key: Some(key.into()), value, headers, ..Record::default() };
        Operation::Produce { topic: topic.to_owned(), partition: Some(0), record }
    };
    world.run(produce("in", "a", 1, Some("first")));
    world.pass(300);
    world.run(produce("orders", "b", 7, None));
    world.pass(700);
    assert_eq!(world.output(), [0; 0]);

    world.run(produce("in", "c", 0, Some("last")));
    world.pass(1_000);
    assert_eq!(world.output(), [7]);
}

#[test]
fn a_delayed_partition_is_not_late_after_it_is_mixed_with_another() {
    let mut world = World::new();
    world.run(Operation::CreatePartitions { name: "in".to_owned(), partitions: 2 });
    world.create("mixed", 1);
    world.sql("CREATE STREAM y WITH (KAFKA_TOPIC='mixed') AS SELECT v % 1 AS g, v FROM s PARTITION BY v % 1;");
    world.sql(
        "CREATE TABLE n WITH (KAFKA_TOPIC='out') AS SELECT g, COUNT(*) AS v FROM y \
         WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY g EMIT FINAL;",
    );
    for partition in 0..2 {
        let produce = |second: i64| {
            let timestamp = Some(Timestamp(1_000_000 + second * 1_000));
            let record = Record { value: Some(r#"{"v":1}"#.into()), timestamp, ..Record::default() };
            Operation::Produce { topic: "in".to_owned(), partition: Some(partition), record }
        };
        world.run_all((0..4).map(produce).collect());
        world.pass(300);
    }
    assert_eq!(world.output(), [2, 2, 2]);
}

#[test]
fn a_stream_is_not_idle_while_its_query_is_paused() {
    let mut world = World::new();
    world.create("copy", 1);
    world.sql("CREATE STREAM y WITH (KAFKA_TOPIC='copy') AS SELECT * FROM s;");
    world.sql(
        "CREATE TABLE n WITH (KAFKA_TOPIC='out', IDLE_TIMEOUT='1 SECOND', ADVANCE_ON_IDLE='1 SECOND') AS \
         SELECT k, COUNT(*) AS v FROM y WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL;",
    );
    world.pass(300);
    let produce = || {
        let timestamp = Some(Timestamp(1_000_999));
        let record = Record { key: Some("a".into()), value: Some("{}".into()), timestamp, ..Record::default() };
        Operation::Produce { topic: "in".to_owned(), partition: Some(0), record }
    };
    world.run(produce());
    world.pass(20);
    world.sql("PAUSE CSAS_Y_0;");
    world.pass(20);
    world.run(produce());
    world.pass(500);
    world.sql("RESUME CSAS_Y_0;");
    world.pass(700);
    assert_eq!(world.output(), [2]);
}

const TABLE: &str = "CREATE TABLE u (k STRING PRIMARY KEY, v BIGINT) WITH (KAFKA_TOPIC='in', VALUE_FORMAT='JSON');";
const COPY: &str = "CREATE TABLE c WITH (KAFKA_TOPIC='out') AS SELECT * FROM u;";

#[test]
fn new_query_on_a_table_that_has_lost_rows_fails_until_it_is_resumed() {
    let mut world = World::new();
    world.produce(0, &[1, 2]);
    world.run(Operation::DeleteRecords { topic: "in".to_owned(), partition: 0, before: Some(Offset(1)) });
    world.sql(TABLE);
    world.sql(COPY);
    let problem = failure(&mut world);
    assert!(problem.starts_with("offsets 0 to 0 of in-0 were deleted before they were read"), "{problem}");
    world.sql("RESUME ALL;");
    assert_eq!(world.wait_for(|status| status.counters.written == 1).counters.errors["gap"], 1);
}

#[test]
fn query_fails_only_if_compaction_may_have_removed_unread_deletes() {
    let mut world = World::new();
    let configs = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "5000"),
        ("segment.ms", "100"),
        ("max.compaction.lag.ms", "100"),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).to_vec();
    world.run(Operation::AlterTopic { name: "in".to_owned(), configs });
    world.sql(TABLE);
    world.sql(COPY);
    process(&mut world, 1, 1);

    // Nothing is written during this pause.
    pause(&mut world);
    world.pass(500);
    world.sql("RESUME ALL;");
    process(&mut world, 2, 2);

    pause(&mut world);
    for value in 3..6 {
        world.produce(0, &[value]);
        world.pass(50);
    }
    let is_compacted = (0..100).any(|_| {
        world.pass(500);
        world.read("in").iter().all(|record| record.offset != Offset(2))
    });
    assert!(is_compacted);
    world.sql("RESUME ALL;");
    let problem = failure(&mut world);
    assert!(problem.contains("compaction may have removed unread deletes"), "{problem}");
    world.sql("RESUME ALL;");
    world.wait_for(|status| status.state == QueryState::Running && status.lag == Some(0));
    assert_eq!(world.output().last(), Some(&5));
}
