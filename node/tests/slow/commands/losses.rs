//! A script loses only what its command names, unless it passes `--accept-data-loss`.

use std::fs;

use tidelog_testkit::{Scratch, eventually, wait_until};

use super::{Cluster, word};
use crate::common::broker_process::BrokerProcess;

const OLD_RECORD: &str = r#"{"key":"k","value":"old","timestamp":1700000000000}"#;

impl Cluster {
    fn needs_consent(&self, line: &str, loss: &str) {
        let (_, error) = self.exits(1, line, "");
        assert!(error.contains(loss) && error.contains("pass --accept-data-loss"), "{line}: {error}");
    }

    fn await_config(&self, topic: &str, config: &str) {
        wait_until(|| self.exits(0, &format!("topic describe {topic} --all"), "").0.contains(config));
    }
}

#[test]
fn configs_that_delete_existing_records_need_consent() {
    let cluster = Cluster::start();
    cluster.exits(0, "cluster config set log.retention.ms=7d", "");
    cluster.exits(0, "topic create old young empty -p 1 -c retention.ms=-1", "");
    cluster.exits(0, "produce old --from-json", OLD_RECORD);
    cluster.exits(0, "produce young -k k", "young");
    for (line, loss) in [
        ("topic alter old -c retention.ms=30d", "retention.ms=2592000000 can delete records of topic old"),
        ("topic alter old --delete-config retention.ms", "retention.ms=604800000"),
        ("topic alter young -c retention.ms=7", "retention.ms=7 "),
        ("topic alter young -c retention.bytes=1", "retention.bytes=1 "),
        ("topic alter young -c cleanup.policy=compact", "cleanup.policy=compact "),
    ] {
        cluster.needs_consent(line, loss);
    }
    for line in [
        "topic alter young -c retention.ms=1d -c retention.bytes=1MB",
        "topic alter young --delete-config retention.ms",
        "topic alter empty -c retention.ms=1 -c cleanup.policy=compact,delete",
        "topic alter old -c cleanup.policy=compact -c retention.ms=1d --accept-data-loss",
    ] {
        assert_eq!(cluster.exits(0, line, "").1, "", "{line}");
    }
    cluster.await_config("old", "cleanup.policy=compact");
    cluster.needs_consent("topic alter old --delete-config cleanup.policy", "cleanup.policy=delete ");

    let scratch = Scratch::new();
    fs::write(scratch.join("t.properties"), "topic=young\nretention.ms=1s").expect("the directory is writable");
    let apply = format!("apply -f {}", word(&scratch.join("t.properties")));
    assert!(cluster.exits(0, &format!("{apply} --dry-run"), "").1.contains("this needs --accept-data-loss"));
    cluster.needs_consent(&apply, "retention.ms=1000 ");
    cluster.exits(0, &format!("{apply} --accept-data-loss"), "");
}

#[test]
fn defaults_that_delete_existing_records_need_consent() {
    let cluster = Cluster::start();
    cluster.exits(0, "cluster config set log.retention.ms=7d", "");
    cluster.exits(0, "cluster config set log.retention.ms=-1 --broker 1", "");
    cluster.exits(0, "topic create inherits -p 1", "");
    cluster.exits(0, "topic create own -p 1 -c retention.ms=-1 -c retention.bytes=-1", "");
    cluster.exits(0, "produce own --from-json", OLD_RECORD);
    cluster.exits(0, "produce inherits --from-json", OLD_RECORD);
    for change in
        ["set log.retention.bytes=1", "set log.retention.ms=30d --broker 1", "unset log.retention.ms --broker 1"]
    {
        cluster.needs_consent(&format!("cluster config {change}"), "records of topic inherits at once. To");
    }
    cluster.exits(0, "topic delete-records inherits --before end", "");
    cluster.exits(0, "cluster config unset log.retention.ms --broker 1", "");
}

#[test]
fn topics_of_stopped_services_need_consent_and_match_no_pattern() {
    let cluster = Cluster::start();
    for (topic, record, owner) in [
        ("a", r#"connector-s={"properties":{}}"#, "Connect"),
        ("b", r#"["s",{"filename":"in"}]={"position":5}"#, "Connect"),
        ("c", r#"status-task-s-0={"state":"RUNNING","worker_id":"w"}"#, "Connect"),
        ("_tidelog-sql-x-offsets", "k=v", "a SQL server"),
    ] {
        cluster.exits(0, &format!("topic create {topic} -p 2 -c cleanup.policy=compact"), "");
        cluster.exits(0, &format!("produce {topic} -K ="), record);
        cluster.needs_consent(&format!("topic delete {topic}"), owner);
    }
    cluster.exits(0, "topic create own -c cleanup.policy=compact", "");
    cluster.exits(0, "produce own -K =", "status-1=open");
    cluster.needs_consent("topic delete -r .*", "this deletes 1 topic(s): own.");
    assert_eq!(cluster.exits(0, "topic delete -r .* --accept-data-loss", "").0, "deleted topic own\n");
    cluster.exits(0, "topic delete a --accept-data-loss", "");
    cluster.exits(0, "kafka-script -- kafka-topics.sh --delete --topic b", "");
}

#[test]
fn topics_of_queries_and_sinks_need_consent() {
    let scratch = Scratch::new();
    let node = BrokerProcess::spawn(scratch.path(), "--sql --connect worker.properties").ready();
    let is_used = |topic: &str, user: &str| {
        let error = node.run(&format!("topic delete {topic}")).expect_err(topic);
        assert!(error.contains(user) && error.contains(&format!("uses topic {topic}")), "{error}");
    };
    node.json("topic create in lines");
    eventually(|| node.run("sql -e CREATE STREAM a (n INT) WITH (KAFKA_TOPIC='in', VALUE_FORMAT='JSON');"));
    node.json("sql -e CREATE STREAM b WITH (KAFKA_TOPIC='out') AS SELECT * FROM a;");
    is_used("in", "query CSAS_B");
    is_used("out", "query CSAS_B");
    node.json("sql -e DROP STREAM b;");
    node.json("topic delete in out");

    let sink = "name=s\nconnector.class=FileStreamSink\ntopics=lines\nfile=copy";
    fs::write(scratch.join("sink.properties"), sink).expect("the directory is writable");
    eventually(|| node.run("apply -f sink.properties"));
    node.json("produce lines");
    wait_until(|| fs::metadata(scratch.join("copy")).is_ok_and(|file| file.len() > 0));
    is_used("lines", "connector s");
}
