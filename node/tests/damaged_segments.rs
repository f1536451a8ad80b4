//! Three real nodes whose segments are all damaged keep every record, even when all but one replica are removed.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::common::cluster::{Nodes, PARTITIONS, until};
use crate::common::tidelog;

/// Returns each segment file that contains `text`, with the positions of that text.
fn find(directory: &Path, text: &[u8]) -> Vec<(PathBuf, Vec<usize>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("segment-") {
            // The broker may have removed the file.
            let bytes = fs::read(entry.path()).unwrap_or_default();
            found.push((entry.path(), (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text)).collect()));
        }
    }
    found.retain(|(_, positions): &(_, Vec<usize>)| !positions.is_empty());
    found
}

#[test]
fn remaining_replica_is_repaired_from_damaged_ones_before_they_are_removed() {
    let mut nodes = Nodes::new();
    (1..=3).for_each(|node| nodes.start(node));
    nodes.create();
    nodes.produce_everywhere(3);
    let directories: Vec<PathBuf> = nodes.options.iter().map(|options| options.data_dir.clone()).collect();
    for (nth, directory) in directories.iter().enumerate() {
        let segments = until("the batches in their segments", || {
            let found = find(directory, b"wave");
            let complete = found.iter().filter(|(_, positions)| positions.len() >= 3);
            (complete.count() == PARTITIONS as usize).then_some(found)
        });
        for (path, positions) in segments {
            fs::File::options().write(true).open(path).unwrap().write_all_at(b"gone", positions[nth] as u64).unwrap();
        }
    }

    let server = nodes.options[0].listen.clone();
    let moved = tidelog().args(["partition", "move", "tides", "--replication-factor", "1", "-b", &server]).output();
    assert!(moved.status.success(), "{}", String::from_utf8_lossy(&moved.stderr));
    until("one intact replica of each partition", || {
        let count = |text: &[u8]| directories.iter().map(|directory| find(directory, text).len()).sum::<usize>();
        (count(b"wave") == PARTITIONS as usize && count(b"gone") == 0).then_some(())
    });
    for node in 1..=3 {
        nodes.kill(node);
        nodes.start(node);
    }
    nodes.check();
    nodes.stop();
}
