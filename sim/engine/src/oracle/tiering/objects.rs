//! Every object that a broker has stored, and what has become of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_broker::object_store::names::{Kind, Object};
use tidelog_broker::remote_segments::summary::Summary;
use tidelog_properties::Stamp;
use tidelog_protocol::kafka::batch::{Check, StoredView, views};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Present,
    /// A broker has deleted it.
    Deleted,
    /// A lifecycle rule has deleted it, it is damaged, or it is only in a broker's own store.
    Lost,
}

#[derive(Debug)]
pub(super) struct Stored {
    pub(super) bytes: Bytes,
    pub(super) state: State,
    /// The last change of the state, and its time on the fastest clock.
    pub(super) changed: (Stamp, u64),
}

#[derive(Debug, Default)]
pub(super) struct Objects(pub(super) BTreeMap<String, Stored>);

/// The content of a remote segment.
pub(super) struct Segment {
    pub(super) summary: Summary,
    pub(super) batches: Vec<StoredView>,
}

impl Objects {
    /// Returns the objects that the shared store has now.
    pub(super) fn present(&self) -> impl Iterator<Item = (&String, &Stored)> {
        self.0.iter().filter(|(_, stored)| stored.state == State::Present)
    }

    /// Reads a segment from the objects whose state `counts`. An error is the name of one that is missing or invalid.
    pub(super) fn segment(&self, prefix: &str, summary: Object, counts: fn(State) -> bool) -> Result<Segment, String> {
        let get = |object: Object| {
            let name = object.under(prefix);
            self.0.get(&name).filter(|stored| counts(stored.state)).map(|stored| stored.bytes.clone()).ok_or(name)
        };
        let Kind::Summary(hash) = summary.kind else { unreachable!("the list names summaries") };
        let decoded = Summary::decode(get(summary)?, hash).map_err(|_| summary.under(prefix))?;
        let chunks = decoded.chunks(summary.folder).map(|(chunk, _)| get(chunk)).collect::<Result<Vec<_>, _>>()?;
        let batches = views(chunks.concat().into(), Check::Header).map_while(Result::ok).collect();
        Ok(Segment { summary: decoded, batches })
    }
}
