//! A source follows its file, whatever becomes of the name; a sink ends what others left open, and cuts off what was its own.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tidelog_connect::builtin::{Builtin, Connector, ConnectorIo, File, FileResult, Next, OpenedFile};
use tidelog_rest::HttpClient;
use tidelog_spi::contract::{
    Class, FromConnector, SinkRecord, SourceOffset, SourcePartition, ToConnector, TopicPartition,
};
use tidelog_spi::data::{Datum, Text, Value};

/// Files that had the name, the last of which has it now; and which is open.
#[derive(Default)]
struct Names {
    files: Vec<Vec<u8>>,
    open: usize,
    own: bool,
}

impl Names {
    fn of(text: &str) -> Self {
        Self { files: vec![text.into()], open: 0, own: false }
    }

    fn now(&mut self) -> &mut Vec<u8> {
        self.files.last_mut().expect("a file")
    }
}

impl ConnectorIo for Names {
    fn file(&mut self) -> &mut dyn File {
        self
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        panic!("it asks nobody")
    }
}

impl File for Names {
    fn open(&mut self) -> FileResult<Option<u64>> {
        let Some(last) = self.files.len().checked_sub(1) else { return Ok(None) };
        self.open = last;
        Ok(Some(self.files[last].len() as u64))
    }

    fn open_to_write(&mut self) -> FileResult<OpenedFile> {
        if self.files.is_empty() {
            self.files.push(Vec::new());
        }
        Ok(OpenedFile { length: self.open()?.unwrap_or_default(), own: self.own })
    }

    fn read(&mut self, at: u64, room: usize) -> FileResult<Bytes> {
        let rest = self.files[self.open].get(at as usize..).unwrap_or_default();
        Ok(Bytes::copy_from_slice(&rest[..rest.len().min(room)]))
    }

    fn is_replaced(&mut self, length: u64) -> FileResult<bool> {
        let written = self.open + 1 < self.files.len() && !self.files[self.files.len() - 1].is_empty();
        Ok(written || (self.files[self.open].len() as u64) < length)
    }

    fn cut(&mut self, from: u64, to: u64) -> FileResult<()> {
        assert_eq!(self.files[self.open].len() as u64, from);
        self.files[self.open].truncate(to as usize);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> FileResult<()> {
        self.files[self.open].extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self) -> FileResult<()> {
        Ok(())
    }
}

/// A source that is read to the end of its file again and again.
struct Source {
    connector: Connector,
    names: Names,
    offset: Option<(SourcePartition, SourceOffset)>,
    notes: usize,
}

impl Source {
    fn new(names: Names, offset: Option<(SourcePartition, SourceOffset)>) -> Self {
        let connector = Builtin::FileSource { file: "in".to_owned(), topic: Arc::from("topic") }.start();
        let mut source = Self { connector, names, offset, notes: 0 };
        let open = ToConnector::Open { offsets: source.offset.clone().into_iter().collect(), is_exactly_once: false };
        assert_eq!(source.told(vec![open]), [""; 0], "it has no leave to send");
        source
    }

    fn told(&mut self, told: Vec<ToConnector>) -> Vec<String> {
        let (mut told, mut lines) = (Some(told), Vec::new());
        loop {
            let mut said = Vec::new();
            let next = self.connector.step(&mut self.names, told.take().unwrap_or_default(), &mut said);
            for said in said {
                match said {
                    FromConnector::Batch { records, .. } => {
                        let last = records.last().expect("a record");
                        let offset = last.offset.as_ref().expect("the last has a position");
                        self.offset = Some((last.source.as_ref().clone(), offset.as_ref().clone()));
                        let records = records.into_iter().filter(|record| !record.is_offset_only());
                        lines.extend(records.map(|record| match &record.value.value {
                            _ if record.rejection().is_some() => "(rejected)".to_owned(),
                            Value::String(text) => text.to_str().into_owned(),
                            other => panic!("{other:?}"),
                        }));
                    }
                    FromConnector::Note(_) | FromConnector::Warning(_) => self.notes += 1,
                    FromConnector::Opened | FromConnector::Progress(_) => {}
                    other => panic!("{other:?}"),
                }
            }
            if next != Next::Work {
                return lines;
            }
        }
    }

    fn lines(&mut self) -> Vec<String> {
        self.told(vec![ToConnector::Credit { records: 1_000, bytes: 1_000_000 }])
    }

    /// The same file for another attempt.
    fn again(self) -> Self {
        Self::new(self.names, self.offset)
    }
}

#[test]
fn a_source_reads_on_when_its_file_is_replaced_and_misses_no_last_line() {
    let mut source = Source::new(Names::of("one\ntwo\nhal"), None);
    assert_eq!(source.lines(), ["one", "two"]);
    source.names.now().extend(b"f\nlast of it");
    source.names.files.push(b"three\n".to_vec());
    assert_eq!(source.lines(), ["half", "last of it", "three"]);
    assert_eq!(source.lines(), [""; 0]);
}

#[test]
fn the_old_file_is_read_until_its_writer_turns_to_the_new_one() {
    let mut source = Source::new(Names::of("one\n"), None);
    assert_eq!(source.lines(), ["one"]);
    source.names.files.push(Vec::new());
    source.names.files[0].extend(b"two\n");
    assert_eq!(source.lines(), ["two"]);
    source.names.files[0].extend(b"three\n");
    source.names.now().extend(b"four\n");
    assert_eq!(source.lines(), ["three", "four"]);
}

#[test]
fn a_file_that_was_cut_and_grew_again_is_read_from_its_start() {
    let mut source = Source::new(Names::of("one\ntwo\n"), None);
    assert_eq!(source.lines(), ["one", "two"]);
    *source.names.now() = b"three\nfour\nfive\n".to_vec();
    assert_eq!((source.lines(), source.notes), (vec!["three".to_owned(), "four".to_owned(), "five".to_owned()], 1));
}

#[test]
fn a_file_that_was_cut_or_replaced_while_nobody_looked_is_read_from_its_start() {
    let read = || {
        let mut source = Source::new(Names::of("one\ntwo\n"), None);
        assert_eq!(source.lines(), ["one", "two"]);
        source
    };
    let mut same = read().again();
    same.names.now().extend(b"three\n");
    assert_eq!((same.lines(), same.notes), (vec!["three".to_owned()], 0));
    let mut shorter = read();
    *shorter.names.now() = b"new\n".to_vec();
    let mut shorter = shorter.again();
    assert_eq!((shorter.lines(), shorter.notes), (vec!["new".to_owned()], 1));
    let mut longer = read();
    *longer.names.now() = b"other\nand longer\n".to_vec();
    let mut longer = longer.again();
    assert_eq!((longer.lines(), longer.notes), (vec!["other".to_owned(), "and longer".to_owned()], 1));
}

#[test]
fn source_skips_a_byte_order_mark_and_rejects_utf16() {
    let mut source = Source::new(Names::of("\u{feff}one\r\n\u{feff}two\r\n"), None);
    assert_eq!(source.lines(), ["one", "\u{feff}two"]);
    assert_eq!(source.notes, 0);
    source.names.files.push(b"\xff\xfea\0\n\0".to_vec());
    assert_eq!(source.lines(), ["(rejected)"]);
}

#[test]
fn source_resumes_from_offsets_of_kafka_and_of_earlier_releases() {
    let resumed = |text: &str, offset: serde_json::Value| {
        let partition = SourcePartition::from([("filename".to_owned(), "in".into())]);
        Source::new(Names::of(text), Some((partition, serde_json::from_value(offset).expect("an object")))).lines()
    };
    let (java, marked) = (json!({"position": 4}), json!({"position": 4, "mark": crc32c::crc32c(b"one\n")}));
    assert_eq!([resumed("one\ntwo\n", java.clone()), resumed("one\ntwo\n", marked.clone())], [["two"], ["two"]]);
    assert_eq!(resumed("a\n", java), ["a"]);
    assert_eq!(resumed("new\ntwo\n", marked), ["new", "two"]);
}

#[test]
fn line_above_the_limit_is_one_bad_record_even_across_a_restart() {
    let mut source = Source::new(Names::of(&format!("first\n{}", "x".repeat(65 << 20))), None);
    let credit = || vec![ToConnector::Credit { records: 1_000, bytes: 1 << 30 }];
    assert_eq!(source.told(credit()), ["first", "(rejected)"]);
    let mut source = source.again();
    source.names.now().extend_from_slice(b"rest\r\nlast\n");
    assert_eq!(source.told(credit()), ["last"]);
}

#[test]
fn source_waits_for_a_preallocated_file_to_be_filled() {
    let mut source = Source::new(Names { files: vec![vec![0; 600_000]], ..Names::default() }, None);
    assert_eq!(source.lines(), [""; 0]);
    source.names.now()[..4].copy_from_slice(b"one\n");
    assert_eq!(source.lines(), ["one"]);
    source.names.files.push(b"two\n".to_vec());
    assert_eq!(source.lines(), ["two"]);
}

#[test]
fn a_file_that_is_missing_is_waited_for_and_told_of_once() {
    let mut source = Source::new(Names::default(), None);
    assert_eq!((source.lines(), source.lines(), source.notes), (vec![], vec![], 1));
    source.names.files.push(b"there\n".to_vec());
    assert_eq!(source.lines(), ["there"]);
}

#[test]
fn a_source_sends_no_more_than_it_has_leave_to() {
    let mut source = Source::new(Names::of(&"0123456789\n".repeat(100_000)), None);
    let few = source.told(vec![ToConnector::Credit { records: 1, bytes: 1 }]);
    assert!(few.len() < 30_000, "a chunk at most: {}", few.len());
    assert_eq!(source.told(vec![ToConnector::Credit { records: 1, bytes: 1 }]), [""; 0]);
}

/// What is in the file after a record was put.
fn sunk(own: bool, before: &str) -> String {
    let mut names = Names { own, ..Names::of(before) };
    let mut sink = Builtin::FileSink { file: Some("out".to_owned()) }.start();
    let record = SinkRecord {
        place: TopicPartition { topic: Arc::from("topic"), partition: 0 },
        offset: 0,
        topic: Arc::from("topic"),
        timestamp: 0,
        key: Datum::default(),
        value: Datum { schema: None, value: Value::String(Text::from("record")) },
        headers: Vec::new(),
    };
    let told = vec![
        ToConnector::Open { offsets: Vec::new(), is_exactly_once: false },
        ToConnector::Put { id: 1, records: vec![record] },
        ToConnector::Flush,
    ];
    let mut said = Vec::new();
    assert_eq!(sink.step(&mut names, told, &mut said), Next::Listen);
    assert_eq!(
        said,
        [FromConnector::Opened, FromConnector::Accepted { id: 1, refused: Vec::new() }, FromConnector::Flushed]
    );
    String::from_utf8(names.now().clone()).expect("text")
}

#[test]
fn what_was_cut_off_in_a_write_of_ours_goes_and_what_others_wrote_stays() {
    assert_eq!(sunk(true, "whole\nhal"), "whole\nrecord\n");
    assert_eq!(sunk(false, "whole\nhal"), "whole\nhal\nrecord\n");
    assert_eq!(sunk(true, "whole\n"), "whole\nrecord\n");
    assert_eq!(sunk(false, ""), "record\n");
    let long = format!("whole\n{}", "x".repeat(200_000));
    assert_eq!(sunk(true, &long), "whole\nrecord\n");
}

#[test]
fn a_source_that_is_told_to_write_says_whose_mistake_that_is() {
    let mut source = Source::new(Names::of(""), None);
    let mut said = Vec::new();
    assert_eq!(source.connector.step(&mut source.names, vec![ToConnector::Flush], &mut said), Next::End);
    assert!(matches!(said[..], [FromConnector::Failed { class: Class::Bug, .. }]));
}
