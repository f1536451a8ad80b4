//! Serves one request to a consumer instance.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_client::{Failure, GroupOffset, OffsetSpec, Outcome, call};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_rest::service::Response;

use super::fetch::Fetch;
use super::reader::{Reader, group_offsets, seek};
use super::request::{Action, FetchOptions, Options, TopicPartition};
use super::subscription::{Assign, FinalCommit, Matcher, exclusive, set_topics};
use crate::context::Context;
use crate::kafka::Slot;
use crate::response::{Error, code, quote, v2_json};

/// How long a request other than a fetch waits for the assignment. It covers a new group's initial delay.
const JOIN_WAIT: Duration = Duration::from_secs(5);

/// The consumer state that the requests of an instance work on.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) reader: Reader,
    pub(super) options: Options,
    pub(super) matcher: Option<Matcher>,
}

impl Consumer {
    fn is_subscribed(&self) -> bool {
        self.matcher.is_some() || !self.reader.topics.is_empty()
    }

    fn is_assigned_by_hand(&self) -> bool {
        !self.is_subscribed() && !self.reader.assigned.is_empty()
    }

    fn set_matcher(&mut self, matcher: Option<Matcher>) {
        if let Some(former) = std::mem::replace(&mut self.matcher, matcher) {
            former.cancel(&mut self.reader);
        }
    }
}

/// How far a request has come. Each action uses only some of the fields.
#[derive(Debug, Default)]
pub(super) struct Job {
    started: Option<Instant>,
    /// Whether the first part of the action is done.
    is_prepared: bool,
    slot: Slot,
    commit: FinalCommit,
    assign: Assign,
    fetch: Option<Fetch>,
}

/// Why a fetch should end early.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    None,
    /// Another request waits.
    Interrupted,
    /// The caller has disconnected, or has sent a request that would confirm the response.
    Abandoned,
}

impl Job {
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        consumer: &mut Consumer,
        action: &Action,
        urgency: Urgency,
    ) -> Poll<Result<Response, Error>> {
        self.started.get_or_insert(cx.now.mono);
        match action {
            Action::Fetch(options) => return self.fetch(cx, consumer, options, urgency),
            Action::Commit(offsets) => {
                ready!(self.commit(cx, &mut consumer.reader, offsets.as_deref()))?;
                return Poll::Ready(Ok(v2_json(json!([]))));
            }
            Action::GetOffsets(partitions) => return self.committed(cx, &mut consumer.reader, partitions),
            Action::GetSubscription => {
                return Poll::Ready(Ok(v2_json(json!({ "topics": consumer.reader.topics }))));
            }
            Action::GetAssignment => {
                ready!(self.learn_assignment(cx, &mut consumer.reader))?;
                let item = |(topic, partition): &TopicPartition| json!({ "topic": topic, "partition": partition });
                let partitions: Json = consumer.reader.assigned.iter().map(item).collect();
                return Poll::Ready(Ok(v2_json(json!({ "partitions": partitions }))));
            }
            Action::Delete | Action::Expire => {
                ready!(self.close(cx, &mut consumer.reader, matches!(action, Action::Delete)))
            }
            Action::Subscribe(topics) => ready!(self.subscribe(cx, consumer, topics))?,
            Action::SubscribePattern(_) if consumer.is_assigned_by_hand() => return Poll::Ready(Err(exclusive())),
            Action::SubscribePattern(pattern) => {
                if !std::mem::replace(&mut self.is_prepared, true) {
                    consumer.set_matcher(Some(Matcher::new(pattern.clone())));
                }
                if let Some(matcher) = &mut consumer.matcher {
                    ready!(matcher.refresh(cx, &mut consumer.reader))?;
                }
                ready!(self.await_join(cx, &mut consumer.reader))?;
            }
            Action::Assign(_) if consumer.is_subscribed() => return Poll::Ready(Err(exclusive())),
            Action::Assign(partitions) => ready!(self.assign.run(cx, &mut consumer.reader, partitions))?,
            Action::Seek(targets) => ready!(self.seek(cx, &mut consumer.reader, |_| targets.clone()))?,
            Action::SeekAll(to) => {
                let all = |reader: &Reader| reader.assigned.iter().map(|partition| (partition.clone(), *to)).collect();
                ready!(self.seek(cx, &mut consumer.reader, all))?;
            }
        }
        Poll::Ready(Ok(Response::new(204, "")))
    }

    /// Waits a while for the assignment. Only a failure that a later attempt would repeat is an error.
    fn await_join(&self, cx: &mut Context<'_>, reader: &mut Reader) -> Poll<Result<(), Error>> {
        match reader.join(cx).map_err(Error::from) {
            Poll::Pending if !cx.has_reached(self.started.unwrap_or_default() + JOIN_WAIT) => Poll::Pending,
            Poll::Ready(Err(error)) if error.code != code::RETRIABLE => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(())),
        }
    }

    fn learn_assignment(&mut self, cx: &mut Context<'_>, reader: &mut Reader) -> Poll<Result<(), Error>> {
        if !self.is_prepared {
            ready!(self.await_join(cx, reader))?;
            self.is_prepared = true;
            if reader.is_member() {
                ready!(reader.poll(cx, Duration::ZERO))?;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn subscribe(
        &mut self,
        cx: &mut Context<'_>,
        consumer: &mut Consumer,
        topics: &BTreeSet<String>,
    ) -> Poll<Result<(), Error>> {
        if !self.is_prepared {
            if consumer.is_assigned_by_hand() && !topics.is_empty() {
                return Poll::Ready(Err(exclusive()));
            }
            consumer.set_matcher(None);
            if *topics != consumer.reader.topics || topics.is_empty() {
                ready!(set_topics(cx, &mut consumer.reader, topics, &mut self.commit));
            }
            self.is_prepared = true;
        }
        self.await_join(cx, &mut consumer.reader)
    }

    /// An instance that expires does not commit its last response, because its caller may have failed to process it.
    fn close(&mut self, cx: &mut Context<'_>, reader: &mut Reader, is_requested: bool) -> Poll<()> {
        if !self.is_prepared {
            if is_requested {
                reader.confirm();
            }
            ready!(self.commit.run(cx, reader));
            reader.release(cx);
            self.is_prepared = true;
        }
        reader.settle(cx).map(drop)
    }

    fn fetch(
        &mut self,
        cx: &mut Context<'_>,
        consumer: &mut Consumer,
        options: &FetchOptions,
        urgency: Urgency,
    ) -> Poll<Result<Response, Error>> {
        if self.fetch.is_none() {
            if !consumer.is_subscribed() && !consumer.is_assigned_by_hand() {
                let message = "The consumer instance has no subscription and no partitions: subscribe it first.";
                return Poll::Ready(Err(Error::new(code::ILLEGAL_STATE, message)));
            }
            self.fetch = Some(Fetch::new(cx, &consumer.options, options)?);
            consumer.reader.confirm();
            let _ = consumer.reader.auto_commit(cx);
        }
        let Consumer { reader, matcher, .. } = consumer;
        if let Some(matcher) = matcher
            && !self.is_prepared
        {
            // The list of topics may arrive during a later fetch.
            match matcher.refresh(cx, reader) {
                Poll::Pending if matcher.is_changing() => return Poll::Pending,
                Poll::Ready(Err(error)) if error.code != code::RETRIABLE => return Poll::Ready(Err(error)),
                _ => self.is_prepared = true,
            }
        }
        let fetch = self.fetch.as_mut().expect("the fetch has started");
        ready!(fetch.gather(cx, reader, urgency != Urgency::None))?;
        if urgency == Urgency::Abandoned {
            return Poll::Ready(Ok(v2_json(json!([]))));
        }
        fetch.respond(cx, reader)
    }

    fn seek(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut Reader,
        targets: impl FnOnce(&Reader) -> BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Poll<Result<(), Error>> {
        ready!(self.learn_assignment(cx, reader))?;
        let targets = targets(reader);
        if !self.slot.is_running() {
            targets.keys().try_for_each(|partition| check_assigned(reader, partition))?;
        }
        let operations = || targets.iter().map(|(partition, to)| seek(partition.clone(), *to)).collect();
        let results = ready!(reader.kafka.run_all(cx, &mut self.slot, operations));
        let moved = targets.into_keys().zip(&results).filter(|(_, result)| result.is_ok());
        reader.discard(&moved.map(|(partition, _)| partition).collect());
        Poll::Ready(results.into_iter().try_for_each(|result| result.map(drop)).map_err(Error::from))
    }

    fn commit(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut Reader,
        given: Option<&[GroupOffset]>,
    ) -> Poll<Result<(), Error>> {
        if !self.is_prepared {
            ready!(reader.await_auto_commit(cx));
            if given.is_some() {
                ready!(self.await_join(cx, reader))?;
            }
            self.is_prepared = true;
        }
        loop {
            let offsets = given.map_or_else(|| group_offsets(reader.delivered()), <[_]>::to_vec);
            if !self.slot.is_running() && offsets.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if !self.slot.is_running() && !reader.topics.is_empty() && !reader.is_member() {
                let message = "The consumer instance is not in its group yet: fetch, and commit again.";
                return Poll::Ready(Err(Error::new(code::ILLEGAL_STATE, message)));
            }
            let call = if self.slot.is_running() { None } else { Some(reader.commit_call(offsets)) };
            let result = ready!(reader.kafka.run(cx, &mut self.slot, || call.expect("no commit is running")));
            reader.on_commit();
            let deadline = self.started.unwrap_or_default() + cx.settings.client.delivery_timeout;
            match result {
                // A group member tries only once. The client pauses before the next attempt.
                Err(Failure::Unknown { .. }) if cx.now.mono < deadline => {}
                Err(failure) => return Poll::Ready(Err(failure.into())),
                Ok(outcome) => {
                    if given.is_none() {
                        reader.confirm();
                    }
                    return Poll::Ready(check_committed(given.unwrap_or_default(), &outcome));
                }
            }
        }
    }

    fn committed(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut Reader,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Poll<Result<Response, Error>> {
        ready!(reader.await_auto_commit(cx));
        let mut all = ready!(reader.kafka.run(cx, &mut self.slot, || call::list_group_offsets(&reader.group.group)))?;
        all.retain(|it| partitions.contains(&(it.topic.clone(), it.partition)));
        let item = |GroupOffset { topic, partition, next, metadata, .. }| {
            let metadata = metadata.unwrap_or_default();
            json!({ "topic": topic, "partition": partition, "offset": next.0, "metadata": metadata })
        };
        Poll::Ready(Ok(v2_json(json!({ "offsets": all.into_iter().map(item).collect::<Json>() }))))
    }
}

fn not_assigned(topic: &str, partition: i32, consequence: &str) -> Error {
    let message =
        format!("Partition {partition} of topic {} is not assigned to this instance, {consequence}.", quote(topic));
    Error::new(code::ILLEGAL_STATE, message)
}

fn check_assigned(reader: &Reader, partition: &TopicPartition) -> Result<(), Error> {
    if reader.assigned.contains(partition) {
        Ok(())
    } else {
        Err(not_assigned(&partition.0, partition.1, "so no position was changed"))
    }
}

/// A group member leaves out the partitions that it does not own.
fn check_committed(given: &[GroupOffset], outcome: &Outcome) -> Result<(), Error> {
    let Outcome::Committed { positions } = outcome else { return Ok(()) };
    let committed: BTreeSet<_> = positions.iter().map(|it| (&it.topic, it.partition)).collect();
    match given.iter().find(|it| !committed.contains(&(&it.topic, it.partition))) {
        Some(it) => Err(not_assigned(&it.topic, it.partition, "so its offset was not committed")),
        None => Ok(()),
    }
}
