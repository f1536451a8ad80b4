//! The messages of the replication stream, with version 1 of the `pgoutput` format.

use tidelog_postgres_client::{Error, Reader, Result};

use crate::offset::Lsn;

/// The start of the year 2000, from which the server counts time.
pub(crate) const EPOCH_MICROS: i64 = 946_684_800_000_000;

/// A column's value in a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cell<'a> {
    Null,
    Text(&'a [u8]),
    /// A large (TOAST) value that an update has not changed, and that the server therefore omits.
    Unchanged,
    /// The column is not in the replica identity, or was not selected.
    Absent,
}

/// A table's layout at the time of the changes that follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Relation {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// As in `pg_class.relreplident`.
    pub identity: u8,
    pub columns: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Attribute {
    pub is_identity: bool,
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
}

/// An insert has only `new`, and a delete only `old`. An update has `old` depending on the replica identity.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Change<'a> {
    pub oid: u32,
    pub is_update: bool,
    pub old: Option<Vec<Cell<'a>>>,
    pub new: Option<Vec<Cell<'a>>>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Message<'a> {
    Keepalive {
        wants_reply: bool,
    },
    Begin {
        micros: i64,
        xid: u32,
    },
    Commit {
        end: Lsn,
    },
    Origin {
        lsn: Lsn,
        name: String,
    },
    Type,
    Relation(Relation),
    Change(Change<'a>),
    Truncate(Vec<u32>),
    /// From `pg_logical_emit_message`.
    Logical {
        prefix: String,
        content: &'a [u8],
    },
}

/// Parses the body of a CopyData message.
pub(crate) fn parse(body: &[u8]) -> Result<(Lsn, Message<'_>)> {
    let mut reader = Reader(body);
    let (tag, lsn, _) = (reader.u8()?, Lsn(reader.u64()?), reader.u64()?);
    match tag {
        b'k' => Ok((lsn, Message::Keepalive { wants_reply: reader.u8()? != 0 })),
        b'w' => reader.u64().and_then(|_sent_at| Ok((lsn, payload(&mut reader)?))),
        _ => Err(Error::malformed()),
    }
}

fn payload<'a>(reader: &mut Reader<'a>) -> Result<Message<'a>> {
    Ok(match reader.u8()? {
        b'B' => {
            let _commit_lsn = reader.u64()?;
            Message::Begin { micros: (reader.u64()? as i64).saturating_add(EPOCH_MICROS), xid: reader.u32()? }
        }
        b'C' => {
            let (_flags, _commit_lsn) = (reader.u8()?, reader.u64()?);
            Message::Commit { end: Lsn(reader.u64()?) }
        }
        b'O' => Message::Origin { lsn: Lsn(reader.u64()?), name: reader.string()? },
        b'Y' => Message::Type,
        b'R' => Message::Relation(Relation {
            oid: reader.u32()?,
            schema: reader.string()?,
            name: reader.string()?,
            identity: reader.u8()?,
            columns: (0..reader.u16()?).map(|_| attribute(reader)).collect::<Result<_>>()?,
        }),
        tag @ (b'I' | b'U' | b'D') => {
            let oid = reader.u32()?;
            let has_old = tag == b'D' || matches!(reader.0.first(), Some(b'K' | b'O'));
            let old = has_old.then(|| tuple(reader)).transpose()?;
            let new = (tag != b'D').then(|| tuple(reader)).transpose()?;
            Message::Change(Change { oid, is_update: tag == b'U', old, new })
        }
        b'T' => {
            let (count, _options) = (reader.u32()?, reader.u8()?);
            Message::Truncate((0..count).map(|_| reader.u32()).collect::<Result<_>>()?)
        }
        b'M' => {
            let (_flags, _lsn) = (reader.u8()?, reader.u64()?);
            Message::Logical { prefix: reader.string()?, content: reader.value()?.unwrap_or_default() }
        }
        _ => return Err(Error::malformed()),
    })
}

fn attribute(reader: &mut Reader<'_>) -> Result<Attribute> {
    let is_identity = reader.u8()? & 1 != 0;
    Ok(Attribute { is_identity, name: reader.string()?, type_oid: reader.u32()?, modifier: reader.u32()? as i32 })
}

fn tuple<'a>(reader: &mut Reader<'a>) -> Result<Vec<Cell<'a>>> {
    // The columns of an identity index cannot be null, so a null in a key tuple stands for another column.
    let null = if reader.u8()? == b'K' { Cell::Absent } else { Cell::Null };
    let mut cells = vec![null; reader.u16()?.into()];
    for cell in &mut cells {
        match reader.u8()? {
            b'n' => {}
            b'u' => *cell = Cell::Unchanged,
            b't' => *cell = Cell::Text(reader.value()?.ok_or_else(Error::malformed)?),
            _ => return Err(Error::malformed()),
        }
    }
    Ok(cells)
}

/// Encodes a standby status update. The server may discard its log before `stored`.
pub(crate) fn status_update(received: Lsn, stored: Lsn, now_micros: i64, wants_reply: bool) -> Vec<u8> {
    let numbers = [received.0, stored.0, stored.0, (now_micros - EPOCH_MICROS) as u64].map(u64::to_be_bytes);
    [b"d\0\0\0\x26r", numbers.as_flattened(), &[wants_reply.into()]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_is_parsed_and_every_truncation_is_an_error() {
        let body = [&b"w"[..], &[0; 24], b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02nu"].concat();
        let (old, new) = (Some(vec![Cell::Text(b"1"), Cell::Absent]), Some(vec![Cell::Null, Cell::Unchanged]));
        assert_eq!(parse(&body).unwrap().1, Message::Change(Change { oid: 7, is_update: true, old, new }));
        assert!((0..body.len()).all(|length| parse(&body[..length]).is_err()));
    }
}
