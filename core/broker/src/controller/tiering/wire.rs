//! The encodings of [`TieringCommand`] and [`TieringState`]. Field tags must never be reused.

use std::collections::BTreeMap;

use super::counter::{CounterChange, CounterCommand, CounterState, Takeover};
use super::{Purge, TieringCommand, TieringState, TopicTiering};
use crate::controller::origin::OriginRecord;
use crate::id::{Index, TopicId};

/// Has a marker, a purge or a change of the counter.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {
    #[prost(fixed64, optional, tag = "1")]
    marker: Option<u64>,
    #[prost(bytes = "vec", tag = "2")]
    topic: Vec<u8>,
    #[prost(uint64, tag = "3")]
    ended_below: u64,
    /// This field and the next exist since version 12.
    #[prost(message, optional, tag = "4")]
    origin: Option<OriginRecord>,
    /// The position of the variant in [`CounterChange`], followed by its fields.
    #[prost(uint64, repeated, tag = "5")]
    counter: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CounterRecord {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(btree_map = "uint64, fixed64", tag = "2")]
    tickets: BTreeMap<u64, u64>,
    #[prost(bool, tag = "3")]
    has_uploads: bool,
    #[prost(bool, optional, tag = "4")]
    takeover_accepts_loss: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {
    #[prost(fixed64, optional, tag = "1")]
    marker: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    topics: Vec<Row>,
    #[prost(message, repeated, tag = "3")]
    purges: Vec<Row>,
    /// Since version 11.
    #[prost(message, optional, tag = "4")]
    counter: Option<CounterRecord>,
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
                Self { topic: topic.0.to_vec(), ended_below: ended_below.0, ..Self::default() }
            }
            TieringCommand::Counter(CounterCommand { origin, change }) => {
                let counter = match change {
                    CounterChange::Sync => vec![0],
                    CounterChange::Reserve { random, above } => vec![1, random, above],
                    CounterChange::Advance { from, to } => vec![2, from, to],
                    CounterChange::BeginUploads => vec![3],
                    CounterChange::TakeOver(takeover) => vec![4, takeover.accepts_loss.into()],
                    CounterChange::Withdraw => vec![5],
                };
                Self { origin: Some(origin.into()), counter, ..Self::default() }
            }
        }
    }

    fn counter_change(&self) -> Option<CounterChange> {
        Some(match self.counter[..] {
            [0] => CounterChange::Sync,
            [1, random, above] => CounterChange::Reserve { random, above },
            [2, from, to] => CounterChange::Advance { from, to },
            [3] => CounterChange::BeginUploads,
            [4, accepts_loss] => CounterChange::TakeOver(Takeover { accepts_loss: accepts_loss == 1 }),
            [5] => CounterChange::Withdraw,
            _ => return None,
        })
    }

    pub(in crate::controller) fn parse(&self) -> Option<TieringCommand> {
        let command = if let Some(marker) = self.marker {
            TieringCommand::RecordMarker(marker)
        } else if let Some(origin) = self.origin.clone() {
            TieringCommand::Counter(CounterCommand { origin: origin.parse()?, change: self.counter_change()? })
        } else {
            TieringCommand::FinishPurge { topic: topic_id(&self.topic)?, ended_below: Index(self.ended_below) }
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
            counter: (state.counter != CounterState::default()).then(|| CounterRecord {
                number: state.counter.number,
                tickets: state.counter.tickets.clone(),
                has_uploads: state.counter.has_uploads,
                takeover_accepts_loss: state.counter.takeover.map(|takeover| takeover.accepts_loss),
            }),
        })
    }

    /// Accepts only the encoding that [`Self::new`] produces.
    pub(in crate::controller) fn parse(&self) -> Option<TieringState> {
        let mut state = TieringState { marker: self.marker, ..TieringState::default() };
        if let Some(CounterRecord { number, tickets, has_uploads, takeover_accepts_loss }) = self.counter.clone() {
            let takeover = takeover_accepts_loss.map(|accepts_loss| Takeover { accepts_loss });
            state.counter = CounterState { number, tickets, has_uploads, takeover };
        }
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
