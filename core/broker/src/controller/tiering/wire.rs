//! The encodings of [`TieringCommand`] and [`TieringState`]. Field tags must never be reused.

use super::{Purge, TieringCommand, TieringState, TopicTiering};
use crate::id::{Index, TopicId};

/// Has either a marker or a purge.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {
    #[prost(fixed64, optional, tag = "1")]
    marker: Option<u64>,
    #[prost(bytes = "vec", tag = "2")]
    topic: Vec<u8>,
    #[prost(uint64, tag = "3")]
    ended_below: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {
    #[prost(fixed64, optional, tag = "1")]
    marker: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    topics: Vec<Row>,
    #[prost(message, repeated, tag = "3")]
    purges: Vec<Row>,
}

/// A topic, which may have a generation, or a purge, which has a name.
#[derive(Clone, PartialEq, prost::Message)]
struct Row {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(uint64, tag = "2")]
    ended_below: u64,
    #[prost(uint64, optional, tag = "3")]
    generation: Option<u64>,
    #[prost(string, tag = "4")]
    name: String,
}

fn topic_id(bytes: &[u8]) -> Option<TopicId> {
    bytes.try_into().ok().map(TopicId)
}

impl CommandRecord {
    pub(in crate::controller) fn new(command: TieringCommand) -> Self {
        match command {
            TieringCommand::RecordMarker(marker) => Self { marker: Some(marker), ..Self::default() },
            TieringCommand::FinishPurge { topic, ended_below } => {
                Self { marker: None, topic: topic.0.to_vec(), ended_below: ended_below.0 }
            }
        }
    }

    pub(in crate::controller) fn parse(&self) -> Option<TieringCommand> {
        let command = match self.marker {
            Some(marker) => TieringCommand::RecordMarker(marker),
            None => TieringCommand::FinishPurge { topic: topic_id(&self.topic)?, ended_below: Index(self.ended_below) },
        };
        (Self::new(command) == *self).then_some(command)
    }
}

impl StateRecord {
    /// Returns `None` for the empty state, which is not stored.
    pub(in crate::controller) fn new(state: &TieringState) -> Option<Self> {
        let row = |id: &TopicId, end: Index| Row { topic: id.0.to_vec(), ended_below: end.0, ..Row::default() };
        let topics = state.topics.iter();
        let topics = topics.map(|(id, it)| Row { generation: it.generation.map(|it| it.0), ..row(id, it.ended_below) });
        let purges = state.purges.iter().map(|(id, it)| Row { name: it.name.clone(), ..row(id, it.ended_below) });
        (*state != TieringState::default()).then(|| Self {
            marker: state.marker,
            topics: topics.collect(),
            purges: purges.collect(),
        })
    }

    /// Accepts only the encoding that [`Self::new`] produces.
    pub(in crate::controller) fn parse(&self) -> Option<TieringState> {
        let mut state = TieringState { marker: self.marker, ..TieringState::default() };
        for row in &self.topics {
            let topic = TopicTiering { generation: row.generation.map(Index), ended_below: Index(row.ended_below) };
            state.topics.insert(topic_id(&row.topic)?, topic);
        }
        for row in &self.purges {
            let purge = Purge { name: row.name.clone(), ended_below: Index(row.ended_below) };
            state.purges.insert(topic_id(&row.topic)?, purge);
        }
        (Self::new(&state).as_ref() == Some(self)).then_some(state)
    }
}
