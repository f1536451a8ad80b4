//! Writes each record as a line of a file.
//!
//! A process may end in the middle of a write. What is left of the last line then belongs to a record that comes again, and is cut off. Of a file that
//! others made nothing is taken away: the line is ended.

use tidelog_spi::contract::{Class, FromConnector, SinkRecord, ToConnector};

use super::{File, Worked, Written, failed};
use crate::builtin::Next;

/// Within so much of the end its last line is looked for at first.
const END_BYTES: u64 = 64 * 1024;

/// Takes what it is told, and does it. Nothing is remembered between two steps: the file is all there is.
pub(in crate::builtin) fn step(file: &mut dyn File, told: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
    for message in told {
        let said = match message {
            ToConnector::Open { .. } => open(file).map(|()| FromConnector::Opened),
            ToConnector::Put { id, records } => {
                put(file, &records).map(|()| FromConnector::Accepted { id, refused: Vec::new() })
            }
            ToConnector::Flush => file.sync().map(|()| FromConnector::Flushed),
            ToConnector::Close => {
                out.push(FromConnector::Closed);
                return Next::End;
            }
            ToConnector::Credit { .. } | ToConnector::Committed { .. } => {
                Err((Class::Bug, "a sink was told to read".to_owned()))
            }
        };
        match said {
            Ok(said) => out.push(said),
            Err(failure) => {
                out.push(failed(failure));
                return Next::End;
            }
        }
    }
    Next::Listen
}

fn open(file: &mut dyn File) -> Worked<()> {
    let Written { length, own } = file.open_to_write()?;
    match last_line(file, length)? {
        begins if begins == length => Ok(()),
        begins if own => file.cut(length, begins),
        _ => file.append(b"\n"),
    }
}

/// Where the last line begins; at the end if the one before it is whole.
fn last_line(file: &mut dyn File, length: u64) -> Worked<u64> {
    let mut room = END_BYTES;
    loop {
        let from = length.saturating_sub(room);
        let end = file.read(from, (length - from) as usize)?;
        match end.iter().rposition(|byte| *byte == b'\n') {
            Some(at) => return Ok(from + at as u64 + 1),
            None if from == 0 => return Ok(0),
            None => room *= 2,
        }
    }
}

fn put(file: &mut dyn File, records: &[SinkRecord]) -> Worked<()> {
    let mut text = Vec::new();
    for record in records {
        record.value.value.write_text(&mut text);
        text.push(b'\n');
    }
    file.append(&text)
}
