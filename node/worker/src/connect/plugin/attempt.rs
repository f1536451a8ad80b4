//! One attempt of a plugin's task. Translates between the task's messages and frames, and checks that the plugin sends
//! each message only when the protocol allows it.

use std::collections::VecDeque;

use bytes::Bytes;
use tidelog_sdk::protocol::{self, Capability, ConnectorType, FromPlugin, Position, StoredOffset, ToPlugin};
use tidelog_spi::contract::{FromConnector, ToConnector, TopicPartition};
use tokio::sync::mpsc;

use super::class::PluginConnector;
use super::connection::{Connection, Event, unexpected};
use super::failure::Failure;
use super::log::clip;
use super::sink::Delivery;
use super::source::{Batch, BatchHeader, Credit};

/// The most positions in one `produced` message. With the longest topic names they still fit into a frame.
const POSITIONS_MAX: usize = 10_000;

/// Runs an attempt until it ends or this future is dropped, which kills the plugin's process group.
///
/// While `replies` is full, nothing is read from the plugin, so a plugin cannot outrun its task.
pub(in crate::connect) async fn run(
    connector: PluginConnector,
    mut inbox: mpsc::UnboundedReceiver<ToConnector>,
    replies: mpsc::Sender<Vec<FromConnector>>,
) {
    let relay = async {
        let mut attempt = Attempt::start(&connector)?;
        attempt.replies.extend(connector.alias_note().map(FromConnector::Note));
        loop {
            tokio::select! {
                biased;
                Some(message) = inbox.recv() => attempt.send(message),
                reply = attempt.next() => {
                    let reply = reply?;
                    let is_last = matches!(reply, FromConnector::Closed);
                    if replies.send(vec![reply]).await.is_err() || is_last {
                        return Ok(());
                    }
                }
            }
        }
    };
    if let Err(Failure { class, why }) = relay.await {
        // The task may have ended the attempt already.
        let _ = replies.send(vec![FromConnector::Failed { class, why }]).await;
    }
}

/// A plugin's process that acts as a connector.
pub struct Attempt {
    connector: PluginConnector,
    connection: Connection,
    is_open: bool,
    is_closing: bool,
    takes_topic_ids: bool,
    credit: Credit,
    /// A batch that waits for the task's credit.
    held: Option<Batch>,
    /// Whether a batch has arrived since the last transaction boundary. Any other boundary is dropped.
    is_in_transaction: bool,
    delivery: Option<Delivery>,
    last_put: u64,
    /// The messages that must follow all frames of `delivery`.
    waiting: VecDeque<ToConnector>,
    /// The number of `flush` and of `revoke` messages without a reply.
    flushes: u32,
    revocations: u32,
    replies: VecDeque<FromConnector>,
    /// Reported after `held` and `replies`.
    failure: Option<Failure>,
}

impl Attempt {
    pub fn start(connector: &PluginConnector) -> Result<Self, Failure> {
        Ok(Self {
            connection: Connection::start(connector)?,
            connector: connector.clone(),
            is_open: false,
            is_closing: false,
            takes_topic_ids: false,
            credit: Credit::default(),
            held: None,
            is_in_transaction: false,
            delivery: None,
            last_put: 0,
            waiting: VecDeque::new(),
            flushes: 0,
            revocations: 0,
            replies: VecDeque::new(),
            failure: None,
        })
    }

    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Queues a message, which is written during calls to [`Self::next`].
    pub fn send(&mut self, message: ToConnector) {
        if self.delivery.is_some() {
            return self.waiting.push_back(message);
        }
        let partitions = |all: Vec<TopicPartition>| {
            all.into_iter().map(|it| protocol::TopicPartition::new(&*it.topic, it.partition)).collect()
        };
        let message = match message {
            ToConnector::Open { offsets, is_exactly_once } => {
                let mut config = (*self.connector.config).clone();
                if is_exactly_once {
                    config.insert("tidelog.task.exactly.once".to_owned(), "true".to_owned());
                }
                let offsets = offsets.into_iter().map(|(partition, offset)| StoredOffset::new(partition, offset));
                let class = self.connector.declared().class.clone();
                ToPlugin::Open { class, config, task: self.connector.task, offsets: offsets.collect() }
            }
            ToConnector::Credit { records, bytes } => {
                self.credit.on_grant(records, bytes);
                return self.update_credit();
            }
            ToConnector::Produced { first, positions } => return self.send_produced(first, &positions),
            ToConnector::Committed { through } => ToPlugin::Committed { through },
            ToConnector::Put { id, records } => {
                let tolerance = self.connector.config.get("errors.tolerance");
                let skips = tolerance.is_some_and(|it| it.trim().eq_ignore_ascii_case("all"));
                self.delivery = Some(Delivery::new(id, records, skips));
                return self.continue_delivery();
            }
            ToConnector::Flush => {
                self.flushes += 1;
                ToPlugin::Flush
            }
            ToConnector::Assigned { partitions: all } => ToPlugin::Assigned { partitions: partitions(all) },
            ToConnector::Revoke { partitions: all } => {
                self.revocations += 1;
                ToPlugin::Revoke { partitions: partitions(all) }
            }
            ToConnector::TopicId { .. } if !self.takes_topic_ids => return,
            ToConnector::TopicId { topic, id } => ToPlugin::TopicId { topic: topic.to_string(), id },
            ToConnector::Generation { partition: TopicPartition { topic, partition }, generation } => {
                ToPlugin::Generation { topic: topic.to_string(), partition, generation }
            }
            ToConnector::LogEnds { .. } => return,
            ToConnector::Pausing => ToPlugin::Pausing,
            ToConnector::Close => {
                self.is_closing = true;
                ToPlugin::Close
            }
        };
        self.connection.send(&message, &[]);
    }

    fn update_credit(&mut self) {
        if self.held.is_none()
            && !self.is_closing
            && let Some(credit) = self.credit.update()
        {
            self.connection.send(&credit, &[]);
        }
    }

    fn send_produced(&mut self, first: u64, positions: &[Option<(TopicPartition, i64)>]) {
        let position = |(place, offset): &(TopicPartition, i64)| Position::new(&*place.topic, place.partition, *offset);
        for (first, chunk) in (first..).step_by(POSITIONS_MAX).zip(positions.chunks(POSITIONS_MAX)) {
            let positions = chunk.iter().map(|produced| produced.as_ref().map(position)).collect();
            self.connection.send(&ToPlugin::Produced { first, positions }, &[]);
        }
    }

    /// Sends the next frame of the delivery, or replies to the task if there is none.
    fn continue_delivery(&mut self) {
        let Some(mut delivery) = self.delivery.take() else { return };
        if let Some((message, body)) = delivery.next_frame(self.last_put + 1) {
            (self.last_put, self.delivery) = (self.last_put + 1, Some(delivery));
            return self.connection.send(&message, &body);
        }
        self.replies.push_back(delivery.finish(|why| self.connector.redact(why)));
        for message in std::mem::take(&mut self.waiting) {
            self.send(message);
        }
    }

    /// Waits for the next message to the task. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Returns the same failure from then on.
    pub async fn next(&mut self) -> Result<FromConnector, Failure> {
        loop {
            if let Some(batch) = self.held.take_if(|_| self.credit.may_deliver()) {
                self.credit.on_delivered(&batch);
                self.update_credit();
                return Ok(FromConnector::Batch { first: batch.first, records: batch.records });
            }
            if let Some(reply) = self.connection.pending_line().or_else(|| self.replies.pop_front()) {
                return Ok(reply);
            }
            if let Some(failure) = self.failure.as_ref().filter(|_| self.held.is_none()) {
                return Err(failure.clone());
            }
            match self.connection.next(self.held.is_none()).await? {
                Event::Line(line) => return Ok(line),
                Event::Message(message, body) => {
                    let failure = self.on_message(message, &body).err();
                    self.failure = failure.map(|it| Failure::new(it.class, clip(self.connector.redact(it.why))));
                }
            }
        }
    }

    fn on_message(&mut self, message: FromPlugin, body: &Bytes) -> Result<(), Failure> {
        let declared = self.connector.declared();
        let reply = match message {
            FromPlugin::Hello { capabilities, .. } => {
                self.takes_topic_ids = capabilities.iter().any(|it| it == "topic_id");
                return Ok(());
            }
            FromPlugin::Pong { .. } => return Ok(()),
            FromPlugin::Opened if !self.is_open => {
                self.is_open = true;
                FromConnector::Opened
            }
            FromPlugin::Closed if self.is_closing => FromConnector::Closed,
            FromPlugin::Progress { message } => FromConnector::Progress(clip(self.connector.redact(message))),
            _ if !self.is_open => return Err(unexpected(&message)),
            FromPlugin::Batch { first, count, topics, sources, schemas, marks }
                if declared.kind == ConnectorType::Source =>
            {
                self.credit.on_received(first, count, body.len())?;
                let (batch, result) =
                    Batch::decode(BatchHeader { first, count, topics, sources, schemas, marks }, body);
                self.held = Some(batch).filter(|batch| !batch.records.is_empty());
                self.is_in_transaction = true;
                return result;
            }
            FromPlugin::TransactionBoundary if declared.has(&Capability::Transactions) => {
                if !std::mem::take(&mut self.is_in_transaction) {
                    return Ok(());
                }
                FromConnector::TransactionBoundary
            }
            FromPlugin::Accepted { id, ref rejected } if id == self.last_put => {
                self.delivery.as_mut().ok_or_else(|| unexpected(&message))?.on_accepted(rejected)?;
                self.continue_delivery();
                return Ok(());
            }
            FromPlugin::Flushed if self.flushes > 0 => {
                self.flushes -= 1;
                FromConnector::Flushed
            }
            FromPlugin::FlushedTo { offsets } if declared.has(&Capability::OwnFlush) => {
                let offset =
                    |it: Position| (TopicPartition { topic: it.topic.into(), partition: it.partition }, it.offset);
                FromConnector::FlushedTo { offsets: offsets.into_iter().map(offset).collect() }
            }
            FromPlugin::Revoked if self.revocations > 0 => {
                self.revocations -= 1;
                FromConnector::Revoked
            }
            _ => return Err(unexpected(&message)),
        };
        self.replies.push_back(reply);
        Ok(())
    }
}
