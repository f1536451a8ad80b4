//! Golden: the files of each version, byte for byte. What a version has written can be restored for ever.

use std::collections::BTreeMap;
use std::fmt::Write;

use bytes::Bytes;
use tidelog_broker::log::{Done, Log, Manifest, Settings};
use tidelog_protocol::id::{FileId, Offset};
use tidelog_protocol::time::Timestamp;

use super::replica::Replica;
use super::support::{World, batch};
use crate::support::codec::unhex;
use crate::support::disk::MemoryDisk;

/// A line for the manifest, then one for each file: its name and its bytes. Segments are as long as what was
/// allocated.
const GOLDEN: &str = include_str!("golden_v1.txt");
/// The same, with files that are cut to what they hold when they are sealed.
const FITTED: &str = include_str!("golden_v1_fitted.txt");
/// The same, with a state blob of version 2.
const SECOND: &str = include_str!("golden_v2.txt");
/// The same, with a state blob of version 7, which has parity bytes.
const SEVENTH: &str = include_str!("golden_v7.txt");
/// A log with an aborted transaction in a sealed segment and one in the active segment.
const ABORTED: &str = include_str!("golden_v4.txt");

const LAYOUT: Settings = Settings {
    segment_bytes: 250,
    index_interval_bytes: 100,
    allocate_first: 64,
    allocate_step: 256,
    write_threshold: 1_000_000,
    compaction_keys: 100,
    compaction_bytes: 1_000,
};

/// Three batches in two epochs: a sealed segment of two with its index, and an active one. The log starts at 1.
fn written(version: u32) -> World {
    let mut world = World::new(LAYOUT);
    world.version = version;
    world.append(&batch(&[5, 7], 20), 3);
    world.append(&batch(&[6], 30), 3);
    world.append(&batch(&[-1, 9], 40), 4);
    world.set_log_start(Offset(1));
    world.settle();
    world
}

fn manifest(world: &World) -> Bytes {
    let ready = world.dones.iter().rev().find_map(|done| match done {
        Done::CheckpointReady(manifest) => Some(manifest.encode()),
        Done::Read(..)
        | Done::ReadCommitted(..)
        | Done::Lookup(..)
        | Done::Copied(..)
        | Done::Restored { .. }
        | Done::Corrupt(_)
        | Done::Full
        | Done::Failed(_) => None,
    });
    ready.expect("there was a checkpoint")
}

fn golden(lines: &'static str) -> BTreeMap<&'static str, Vec<u8>> {
    lines
        .lines()
        .map(|line| line.split_once(' ').expect("a name and bytes"))
        .map(|(name, hex)| (name, unhex(hex)))
        .collect()
}

#[test]
fn versions_are_written() {
    assert_eq!(files(&written(1)), FITTED);
    assert_eq!(files(&written(2)), SECOND);
    assert_eq!(files(&written(7)), SEVENTH);
}

fn files(world: &World) -> String {
    listing(&manifest(world), &world.disk.memory)
}

fn listing(manifest: &[u8], disk: &MemoryDisk) -> String {
    let mut lines = format!("manifest {}\n", hex::encode(manifest));
    for (file, content) in &disk.files {
        writeln!(lines, "{file} {}", hex::encode(&content[..])).expect("a string takes everything");
    }
    lines
}

#[test]
fn versions_are_read() {
    [GOLDEN, FITTED, SECOND, SEVENTH].into_iter().for_each(is_read);
}

fn is_read(lines: &'static str) {
    let mut world = written(2);
    let mut files = golden(lines);
    let manifest = Manifest::decode(files.remove("manifest").expect("it begins with one").into()).expect("it is good");
    assert_eq!(files.len(), 4, "two segments, an index, a state blob");
    for (name, bytes) in files {
        world.disk.put(FileId::parse(name).expect("a file's name"), bytes);
    }
    world.log = Log::restore(LAYOUT, manifest);
    world.drain();
    world.pump_all();
    assert_eq!(world.dones.last(), Some(&Done::Restored { extra: "after 4 entries".into(), corrected: None }));
    assert_eq!((world.log.log_start(), world.log.next_offset()), (Offset(1), Offset(5)));
    assert_eq!(world.log.epoch_end(3), Some((3, Offset(3))));
    world.read_everything();
    world.find(Offset(0), Timestamp(7));
    world.find_max();
    world.pump_all();
}

#[test]
fn aborted_transactions_are_written_and_read() {
    let mut replica = Replica::of_script(1, "1a 2b 1- | 2-");
    assert_eq!(listing(&replica.checkpoint().encode(), &replica.disk), ABORTED);

    let (mut replica, mut files) = (Replica::new(2, 0), golden(ABORTED));
    let manifest = Manifest::decode(files.remove("manifest").expect("a manifest").into()).expect("it is valid");
    let file = |(name, bytes): (&str, Vec<u8>)| (FileId::parse(name).expect("a file name"), bytes.into());
    replica.disk.files = files.into_iter().map(file).collect();
    replica.restart(manifest);
    assert_eq!(replica.read_all_committed(), (vec![0, 1, 2, 3], vec![(1, 0), (2, 1)]));
}
