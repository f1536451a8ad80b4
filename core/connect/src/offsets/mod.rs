//! The file that remembers how far sources were read.
//!
//! A line for each position, newer ones behind older ones, each with a checksum: what a crash leaves of a last line is no line. The first names the
//! file, for the names of sinks in their groups. A line that is damaged costs a source some of its way, and no record.

mod java;
mod saver;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{Positions, SourceOffset, SourcePartition};
use crate::rng::Rng;

pub use java::is_java;
pub(super) use saver::Saver;

/// The format of this file.
const VERSION: u64 = 1;
/// What the first line says it is.
const TITLE: &str = "tidelog-connect-offsets";
/// A file of so many bytes is written anew once most of it is old.
const REWRITE_BYTES: usize = 1024 * 1024;

/// Where positions are kept if the file that was named is one of Java's, which is left alone.
pub fn beside(file: &str) -> String {
    format!("{file}.tidelog")
}

/// See the module.
#[derive(Debug)]
pub(super) struct Offsets {
    id: String,
    /// By connector and the JSON of the part of the outside.
    known: BTreeMap<(String, String), (SourcePartition, SourceOffset)>,
    /// How much stands in the file, and how much of it counts.
    written: usize,
    live: usize,
}

impl Offsets {
    /// Reads a file, which may be empty, of ours or of Java's. Gives also whether it has to be written anew, and what people should know.
    pub(super) fn read(file: &[u8], seed: u64) -> Result<(Self, bool, Vec<String>), String> {
        let id = format!("{:016x}", Rng::stream(seed, &[]).next_u64());
        let mut offsets = Self { id, known: BTreeMap::new(), written: 0, live: 0 };
        if is_java(file) {
            for (key, value) in java::read(file)? {
                offsets.import(&key, value.as_deref());
            }
            return Ok((offsets, true, Vec::new()));
        }
        let mut lines = file.split_inclusive(|byte| *byte == b'\n');
        let Some(first) = lines.next() else { return Ok((offsets, true, Vec::new())) };
        let title = parse(first);
        let version = title.as_ref().and_then(|title| title.get(TITLE)?.as_u64());
        match (title, version) {
            (Some(title), Some(VERSION)) => {
                offsets.id = title.get("id").and_then(Json::as_str).unwrap_or_default().to_owned();
            }
            (_, Some(newer)) => {
                return Err(format!("it is of version {newer}, and this program knows {VERSION}: run a newer one"));
            }
            // Its first write was cut off.
            (None, _) if !file.contains(&b'\n') && file.len() < 200 => return Ok((offsets, true, Vec::new())),
            _ => return Err("it is something else: name another file in offset.storage.file.filename".to_owned()),
        }
        let mut odd = 0;
        for line in lines {
            match parse(line).map(serde_json::from_value::<(String, SourcePartition, Option<SourceOffset>)>) {
                Some(Ok((connector, partition, offset))) => offsets.set(&connector, partition, offset),
                _ => odd += 1,
            }
        }
        offsets.written = file.len();
        let torn = !file.ends_with(b"\n");
        let notes = (odd > usize::from(torn)).then(|| {
            format!("{odd} positions of sources cannot be read: those sources go on from older ones, and send some records again")
        });
        Ok((offsets, odd > 0, notes.into_iter().collect()))
    }

    /// Takes a position as Java's worker keeps it: the JSON of `[connector, part]`, and of the position.
    fn import(&mut self, key: &[u8], value: Option<&[u8]>) {
        let key: Result<(String, SourcePartition), _> = serde_json::from_slice(key);
        let value: Option<SourceOffset> = value.and_then(|value| serde_json::from_slice(value).ok());
        if let Ok((connector, partition)) = key {
            self.set(&connector, partition, value);
        }
    }

    fn set(&mut self, connector: &str, partition: SourcePartition, offset: Option<SourceOffset>) {
        let key = (connector.to_owned(), json!(partition).to_string());
        match offset {
            Some(offset) => drop(self.known.insert(key, (partition, offset))),
            None => drop(self.known.remove(&key)),
        }
    }

    /// Tells this file from all others.
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// What is known of a connector.
    pub(super) fn of(&self, connector: &str) -> Positions {
        let own = self.known.iter().filter(|((of, _), _)| of == connector);
        own.map(|(_, position)| position.clone()).collect()
    }

    /// Remembers positions. Gives the lines to be written.
    pub(super) fn add(&mut self, connector: &str, positions: Positions) -> Vec<u8> {
        self.alter(connector, positions.into_iter().map(|(partition, offset)| (partition, Some(offset))).collect())
    }

    /// The same, with parts of the outside of which nothing is known any more.
    fn alter(&mut self, connector: &str, changes: Vec<(SourcePartition, Option<SourceOffset>)>) -> Vec<u8> {
        let mut lines = Vec::new();
        for (partition, offset) in changes {
            lines.extend(line(&json!([connector, partition, offset])));
            self.set(connector, partition, offset);
        }
        self.written += lines.len();
        lines
    }

    /// Whether most of the file is old.
    pub(super) fn is_old(&self) -> bool {
        self.written > REWRITE_BYTES && self.written > 4 * self.live
    }

    /// The whole file.
    pub(super) fn whole(&mut self) -> Vec<u8> {
        let mut file = line(&json!({ TITLE: VERSION, "id": self.id }));
        for ((connector, _), (partition, offset)) in &self.known {
            file.extend(line(&json!([connector, partition, offset])));
        }
        (self.written, self.live) = (file.len(), file.len());
        file
    }
}

/// A line: the checksum of what follows it, and that.
fn line(json: &Json) -> Vec<u8> {
    let text = json.to_string();
    format!("{:08x} {text}\n", crc32c::crc32c(text.as_bytes())).into_bytes()
}

fn parse(line: &[u8]) -> Option<Json> {
    let (sum, text) = std::str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    let sum = u32::from_str_radix(sum, 16).ok()?;
    (sum == crc32c::crc32c(text.as_bytes())).then(|| serde_json::from_str(text).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(at: u64) -> (SourcePartition, SourceOffset) {
        (
            SourcePartition::from([("filename".to_owned(), json!("a"))]),
            SourceOffset::from([("position".to_owned(), json!(at))]),
        )
    }

    fn written() -> Vec<u8> {
        let (mut offsets, anew, _) = Offsets::read(&[], 7).expect("an empty file");
        assert!(anew);
        let mut file = offsets.whole();
        file.extend(offsets.add("one", vec![position(1)]));
        file.extend(offsets.add("two", vec![position(5)]));
        file.extend(offsets.add("one", vec![position(2)]));
        file
    }

    #[test]
    fn the_newest_position_counts_however_the_file_was_cut() {
        let file = written();
        let (offsets, anew, notes) = Offsets::read(&file, 8).expect("our file");
        assert_eq!((offsets.of("one"), anew, notes.len()), (vec![position(2)], false, 0));
        assert_eq!(offsets.id(), Offsets::read(&file, 9).expect("our file").0.id());
        for cut in 0..file.len() {
            let (offsets, _, notes) = Offsets::read(&file[..cut], 8).expect("what a crash left");
            let at = offsets.of("one").first().and_then(|(_, offset)| offset["position"].as_u64());
            assert!(at.is_none_or(|at| at == 1) && notes.is_empty(), "{cut}: {at:?}, {notes:?}");
        }
    }

    #[test]
    fn a_damaged_line_is_told_and_costs_one_step() {
        let mut file = written();
        let last = file.len() - 5;
        file[last] ^= 1;
        let (offsets, anew, notes) = Offsets::read(&file, 8).expect("our file");
        assert_eq!((offsets.of("one"), anew, notes.len()), (vec![position(1)], true, 1));
    }

    #[test]
    fn another_file_is_left_alone() {
        assert!(Offsets::read(b"name=local-file-source\ntopic=a\n", 1).is_err());
        let newer = line(&json!({ TITLE: VERSION + 1, "id": "x" }));
        assert!(Offsets::read(&newer, 1).expect_err("a newer file").contains("newer"));
    }
}
