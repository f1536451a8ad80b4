//! Encodes and decodes the input entries of a recording.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use tidelog_broker::compute::Job;
use tidelog_broker::disk::{DiskError, DiskOutput, DiskResult, DiskSpace};
use tidelog_broker::effect::Input;
use tidelog_broker::object_store::{StoreError, StoreOutput, StoreResult};
use tidelog_broker::peer_protocol::Envelope;
use tidelog_broker::security::{Identity, Login};
use tidelog_protocol::id::{ClusterId, ConnId, FileId, JobId, NodeId, OpId, RequestId};
use tidelog_protocol::kafka::decode_request;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Instant, Now, Timestamp};

use super::bytes::{Malformed, Reader, put_bytes};

/// The compute jobs that the broker has submitted and whose results it has not yet received.
pub(super) type Jobs = BTreeMap<JobId, Job>;

/// The kinds of login, in the order of their stored numbers.
const LOGINS: [Login; 3] = [Login::None, Login::Stored, Login::External];

pub(super) fn put(out: &mut Vec<u8>, now: Now, input: &Input, frame: Option<&Bytes>) {
    out.put_u64_le(now.mono.0);
    out.put_i64_le(now.wall.0);
    put_input(out, input, frame);
}

fn put_input(out: &mut Vec<u8>, input: &Input, frame: Option<&Bytes>) {
    match input {
        Input::Wake => out.put_u8(0),
        Input::Opened { conn, peer } => {
            out.put_u8(1);
            out.put_u64_le(conn.0);
            put_bytes(out, peer.as_bytes());
        }
        Input::Request { conn, id, request: _ } => {
            out.put_u8(2);
            out.put_u64_le(conn.0);
            out.put_u64_le(id.0);
            put_bytes(out, frame.expect("requests include their frames while recording"));
        }
        Input::Closed { conn } => {
            out.put_u8(3);
            out.put_u64_le(conn.0);
        }
        Input::Peer { from, envelope } => {
            out.put_u8(4);
            out.put_u32_le(from.0);
            let pieces = envelope.encode();
            out.put_u64_le(pieces.iter().map(|piece| piece.len() as u64).sum());
            pieces.iter().for_each(|piece| out.put_slice(piece));
        }
        Input::DiskDone { op, result } => {
            out.put_u8(5);
            out.put_u64_le(op.0);
            put_result(out, result);
        }
        // Jobs are pure, so replay recomputes the output.
        Input::Computed { job, output: _ } => {
            out.put_u8(6);
            out.put_u64_le(job.0);
        }
        Input::Flushed { conn } => {
            out.put_u8(9);
            out.put_u64_le(conn.0);
        }
        Input::DiskSpace(space) => {
            out.put_u8(10);
            out.put_u64_le(space.total_bytes);
            out.put_u64_le(space.usable_bytes);
        }
        Input::Identified { conn, identity } => {
            out.put_u8(11);
            out.put_u64_le(conn.0);
            put_bytes(out, identity.listener.as_bytes());
            put_bytes(out, identity.principal.as_bytes());
            out.put_u8(identity.login as u8);
        }
        Input::Discovered { node } => put_node(out, 12, *node),
        Input::OlderPeer { node } => put_node(out, 15, *node),
        Input::Called { node, cluster } => {
            out.put_u8(14);
            out.put_u32_le(node.0);
            out.put_slice(&cluster.0);
        }
        Input::StoreDone { op, result } => {
            out.put_u8(13);
            out.put_u64_le(op.0);
            put_store_result(out, result);
        }
        Input::StoreProgress { op } => {
            out.put_u8(16);
            out.put_u64_le(op.0);
        }
        Input::Stop => out.put_u8(7),
        Input::Lost { node } => put_node(out, 8, *node),
    }
}

fn put_node(out: &mut Vec<u8>, kind: u8, node: NodeId) {
    out.put_u8(kind);
    out.put_u32_le(node.0);
}

fn put_result(out: &mut Vec<u8>, result: &DiskResult) {
    match result {
        Ok(DiskOutput::Listed(files)) => {
            out.put_u8(0);
            out.put_u64_le(files.len() as u64);
            for (file, length) in files {
                out.put_u64_le(file.raw());
                out.put_u64_le(*length);
            }
        }
        Ok(DiskOutput::Read(bytes)) => {
            out.put_u8(1);
            put_bytes(out, bytes);
        }
        Ok(DiskOutput::Done) => out.put_u8(2),
        Err(DiskError::Full) => out.put_u8(3),
        Err(DiskError::Missing) => out.put_u8(4),
        Err(DiskError::Io(reason)) => {
            out.put_u8(5);
            put_bytes(out, reason.as_bytes());
        }
    }
}

fn put_store_result(out: &mut Vec<u8>, result: &StoreResult) {
    match result {
        Ok(StoreOutput::Listed { objects, next }) => {
            out.put_u8(0);
            out.put_u64_le(objects.len() as u64);
            for (name, size) in objects {
                put_bytes(out, name.as_bytes());
                out.put_u64_le(*size);
            }
            put_optional(out, next.as_deref());
        }
        Ok(StoreOutput::Read(bytes)) => {
            out.put_u8(1);
            put_bytes(out, bytes);
        }
        Ok(_) => out.put_u8(2),
        Err(StoreError::Missing) => out.put_u8(3),
        Err(error) => {
            out.put_u8(4);
            put_bytes(out, error.to_string().as_bytes());
        }
    }
}

fn take_store_result(r: &mut Reader) -> Result<StoreResult, Malformed> {
    Ok(match r.u8()? {
        0 => Ok(StoreOutput::Listed { objects: r.list(|r| Ok((r.string()?, r.u64()?)))?, next: take_optional(r)? }),
        1 => Ok(StoreOutput::Read(r.bytes()?)),
        2 => Ok(StoreOutput::Done),
        3 => Err(StoreError::Missing),
        4 => Err(StoreError::Failed(r.string()?)),
        _ => return Err(Malformed),
    })
}

/// Decodes an input and its time. For `Computed`, removes the job from `jobs` and runs it to get the output.
pub(super) fn take(r: &mut Reader, jobs: &mut Jobs) -> Result<(Now, Input), Malformed> {
    let now = Now { mono: Instant(r.u64()?), wall: Timestamp(r.i64()?) };
    let input = match r.u8()? {
        0 => Input::Wake,
        1 => Input::Opened { conn: ConnId(r.u64()?), peer: r.string()? },
        2 => {
            let (conn, id) = (ConnId(r.u64()?), RequestId(r.u64()?));
            Input::Request { conn, id, request: decode_request(r.bytes()?).map_err(|_| Malformed)? }
        }
        3 => Input::Closed { conn: ConnId(r.u64()?) },
        4 => {
            let from = NodeId(r.u32()?);
            let mut frame = r.bytes()?;
            frame.try_get_u32().map_err(|_| Malformed)?;
            Input::Peer { from, envelope: Envelope::decode(frame, FeatureLevel::NEWEST).map_err(|_| Malformed)? }
        }
        5 => Input::DiskDone { op: OpId(r.u64()?), result: take_result(r)? },
        6 => {
            let job = JobId(r.u64()?);
            Input::Computed { job, output: jobs.remove(&job).ok_or(Malformed)?.run() }
        }
        7 => Input::Stop,
        8 => Input::Lost { node: NodeId(r.u32()?) },
        9 => Input::Flushed { conn: ConnId(r.u64()?) },
        10 => Input::DiskSpace(DiskSpace::new(r.u64()?, r.u64()?)),
        11 => {
            let (conn, listener, principal) = (ConnId(r.u64()?), r.string()?, r.string()?);
            let login = *LOGINS.get(usize::from(r.u8()?)).ok_or(Malformed)?;
            Input::Identified { conn, identity: Identity::new(listener, principal, login) }
        }
        12 => Input::Discovered { node: NodeId(r.u32()?) },
        13 => Input::StoreDone { op: OpId(r.u64()?), result: take_store_result(r)? },
        14 => Input::Called { node: NodeId(r.u32()?), cluster: ClusterId(r.array()?) },
        15 => Input::OlderPeer { node: NodeId(r.u32()?) },
        16 => Input::StoreProgress { op: OpId(r.u64()?) },
        _ => return Err(Malformed),
    };
    r.end()?;
    Ok((now, input))
}

fn take_result(r: &mut Reader) -> Result<DiskResult, Malformed> {
    Ok(match r.u8()? {
        0 => {
            let file = |r: &mut Reader| Ok((FileId::from_raw(r.u64()?).ok_or(Malformed)?, r.u64()?));
            Ok(DiskOutput::Listed(r.list(file)?))
        }
        1 => Ok(DiskOutput::Read(r.bytes()?)),
        2 => Ok(DiskOutput::Done),
        3 => Err(DiskError::Full),
        4 => Err(DiskError::Missing),
        5 => Err(DiskError::Io(r.string()?)),
        _ => return Err(Malformed),
    })
}

fn put_optional(out: &mut Vec<u8>, text: Option<&str>) {
    out.put_u8(text.is_some().into());
    put_bytes(out, text.unwrap_or_default().as_bytes());
}

fn take_optional(r: &mut Reader) -> Result<Option<String>, Malformed> {
    Ok(r.bool()?.then_some(r.string()?))
}

#[cfg(test)]
mod tests {
    use tidelog_broker::compute::Output;
    use tidelog_protocol::id::FileKind;

    use super::*;

    #[test]
    fn inputs_round_trip() {
        let jobs = || {
            Jobs::from([(
                JobId(5),
                Job::FindMaxTimestamp { batches: Bytes::new(), from: tidelog_protocol::id::Offset(0) },
            )])
        };
        let done = |result| Input::DiskDone { op: OpId(4), result };
        let stored = |result| Input::StoreDone { op: OpId(7), result };
        let file = FileId::new(FileKind::Segment, 2, 3);
        let envelope = Envelope { commands: vec![Bytes::from_static(b"do")], to: NodeId(1), ..Envelope::default() };
        // Metadata version 1 for every topic, without a client id.
        let frame = Bytes::from_static(&[0, 3, 0, 1, 0, 0, 0, 9, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]);
        let request = decode_request(frame.clone()).expect("the frame is a valid request");
        for input in [
            Input::Wake,
            Input::Opened { conn: ConnId(1), peer: "there".to_owned() },
            Input::Request { conn: ConnId(1), id: RequestId(2), request },
            Input::Flushed { conn: ConnId(1) },
            Input::Closed { conn: ConnId(1) },
            Input::Peer { from: NodeId(3), envelope },
            done(Ok(DiskOutput::Listed(vec![(file, 6)]))),
            done(Ok(DiskOutput::Read(Bytes::from_static(b"read")))),
            done(Ok(DiskOutput::Done)),
            done(Err(DiskError::Full)),
            done(Err(DiskError::Missing)),
            done(Err(DiskError::Io("why".to_owned()))),
            Input::Computed { job: JobId(5), output: Output::FoundTimestamp(None) },
            stored(Ok(StoreOutput::Listed { objects: vec![("a/b".to_owned(), 3)], next: Some("c".to_owned()) })),
            stored(Ok(StoreOutput::Read(Bytes::from_static(b"read")))),
            Input::StoreProgress { op: OpId(7) },
            stored(Ok(StoreOutput::Done)),
            stored(Err(StoreError::Missing)),
            stored(Err(StoreError::Failed("why".to_owned()))),
            Input::Stop,
            Input::Identified { conn: ConnId(1), identity: Identity::new("SSL", "User:a", Login::External) },
            Input::DiskSpace(DiskSpace::new(9, 2)),
            Input::Lost { node: NodeId(3) },
            Input::Discovered { node: NodeId(4) },
            Input::OlderPeer { node: NodeId(7) },
            Input::Called { node: NodeId(5), cluster: ClusterId([6; 16]) },
        ] {
            let now = Now { mono: Instant(8), wall: Timestamp(-9) };
            let mut bytes = Vec::new();
            put(&mut bytes, now, &input, Some(&frame));
            let taken = take(&mut Reader(bytes.clone().into()), &mut jobs()).expect("the encoded input decodes");
            assert_eq!(format!("{taken:?}"), format!("{:?}", (now, &input)));
            for cut in 0..bytes.len() {
                assert!(
                    take(&mut Reader(bytes[..cut].to_vec().into()), &mut jobs()).is_err(),
                    "{input:?} truncated at {cut}"
                );
            }
        }
    }
}
