//! A server deletes records by their age in the log, and by the defaults that its cluster stores.

use tidelog_testkit::{Command, Scratch, eventually};

use crate::common::broker_process::{BrokerProcess, binary};

const CHECKS_OFTEN: &str = "--config=log.retention.check.interval.ms=100";

fn write_old_record(broker: &BrokerProcess, topic: &str) {
    let server = format!("--bootstrap-server={}", broker.address);
    let record = br#"{"partition":0,"timestamp":1000000000000,"key":null,"value":"old"}"#;
    let output = Command::new(binary()).args(["produce", topic, "--from-json", &server]).input(record).output();
    assert!(output.status.success(), "{output:?}");
}

fn count(broker: &BrokerProcess, topic: &str) -> usize {
    broker.json(&format!("consume {topic} --from-beginning --exit-at-end")).len()
}

#[test]
fn old_records_outlast_retention_checks_and_the_loss_of_a_setting() {
    let directory = Scratch::new();
    let broker = BrokerProcess::spawn(directory.path(), "--config=log.retention.ms=-1").ready();
    broker.json("topic create imported --config=retention.ms=7d");
    broker.json("topic create unlimited --config=tidelog.retention.by=timestamp");
    broker.json("topic create expiring --config=tidelog.retention.by=timestamp --config=retention.ms=7d");
    write_old_record(&broker, "imported");
    write_old_record(&broker, "unlimited");
    drop(broker);

    let broker = BrokerProcess::spawn(directory.path(), CHECKS_OFTEN).ready();
    // Between two deletions in one topic, all the others are checked too.
    for _ in 0..2 {
        write_old_record(&broker, "expiring");
        eventually(|| match broker.run("consume expiring --from-beginning --exit-at-end")?.is_empty() {
            true => Ok(()),
            false => Err("the record has not expired".to_owned()),
        });
    }
    assert_eq!([count(&broker, "imported"), count(&broker, "unlimited")], [1, 1]);
}
