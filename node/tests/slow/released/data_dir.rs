//! Data directories that earlier releases wrote open with all their contents. The program `node` opens the newest one.

use std::{fs, thread};

use tidelog_testkit::eventually;

use crate::common::broker_process::{AUTHORIZER_FLAGS, BrokerProcess, unpack};
use crate::common::stored_data::*;

#[test]
fn new_cluster_restores_a_topic_from_the_objects_of_51ca411() {
    let (directory, expected) = unpack::<Expected>("51ca411");
    fs::rename(directory.join("data/remote"), directory.join("store")).expect("the archive has this folder");
    fs::remove_dir_all(directory.join("data")).expect("the directory is writable");
    let broker = BrokerProcess::spawn(directory.path(), "").ready();
    broker.json("topic restore --store=store --verify");
    for name in ["tiered-1", "tiered-2"] {
        broker.json(&format!("topic restore --store=store --from={}/{name} {name}", expected.cluster));
        let restored = broker.json(&format!("consume {name} --from-beginning --exit-at-end"));
        let stored = &expected.topics[name].records;
        assert!(restored.len() >= stored.len(), "{name} has {} records", restored.len());
        // Offsets start at 0, and the store can still have records that were deleted.
        for (record, expected) in restored.iter().rev().zip(stored.iter().rev()) {
            for field in ["key", "value", "headers", "timestamp"] {
                assert_eq!(record[field], expected[field], "{field} of {name} at {}", expected["offset"]);
            }
        }
    }
}

#[test]
fn data_of_2329cae_is_complete() {
    verify_with_security("2329cae", AUTHORIZER_FLAGS);
}

#[test]
fn data_of_7605460_is_complete() {
    verify_with_security("7605460", AUTHORIZER_FLAGS);
}

#[test]
fn data_of_4388416_is_complete() {
    verify_producers("4388416", "");
    let (directory, mut expected) = unpack("4388416");
    verify_across_restart(&directory, &mut expected, BROKER_FLAGS);
    verify_standalone_worker(&directory, BROKER_FLAGS);
}

#[test]
fn data_of_469b715_is_complete() {
    verify_producers("469b715", "");
    let (directory, mut expected) = unpack("469b715");
    verify_across_restart(&directory, &mut expected, BROKER_FLAGS);
}

#[test]
fn refusals_due_to_the_feature_level_name_cluster_upgrade() {
    let (directory, _) = unpack::<Expected>("469b715");
    let broker = BrokerProcess::spawn(directory.path(), BROKER_FLAGS).ready();
    let commands = [
        "consume orders --group=readers --from-beginning --exit-at-end",
        "group describe readers",
        "topic create compacted --config=cleanup.policy=compact",
        "topic create expiring --config=retention.ms=1000",
        "topic alter orders --config=max.message.bytes=1000",
        "topic alter orders --partitions=3",
        "topic delete-records codec-none --before=1",
        "txn list",
    ];
    // Group commands retry until their timeout, so the commands run concurrently.
    thread::scope(|scope| {
        let broker = &broker;
        for command in commands {
            let attempt = move || match broker.run(&format!("{command} --timeout=4")) {
                Ok(_) => panic!("{command} succeeded at feature level 0"),
                Err(error) if error.contains("Run `tidelog cluster upgrade`") => Ok(()),
                Err(error) => Err(error),
            };
            scope.spawn(move || eventually(attempt));
        }
    });
    broker.json("cluster upgrade");
    for command in commands {
        broker.json(command);
    }
}
