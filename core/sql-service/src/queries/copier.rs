//! Keeps the local copy of a table current, with the server's login.

use std::collections::VecDeque;
use std::task::Poll;

use tidelog_client::Input;
use tidelog_sql::engine::{CopyError, TableCopy};
use tidelog_sql_connect::{FeedInput, ResultsTopic, Start, Ticket};

use super::reading::{self, Reader};
use crate::context::Context;
use crate::copies::LocalCopy;
use crate::job::Job;
use crate::response::Result;

#[derive(Default)]
pub(crate) struct Copier {
    running: Option<(Reader, TableCopy)>,
    /// The lookups of the topic's end, each with the requests that it covers.
    tickets: VecDeque<(u64, Ticket)>,
}

impl Copier {
    fn update(&mut self, cx: &mut Context<'_>, event: Option<&Input>, copy: &mut LocalCopy) -> Result<()> {
        let (reader, converter) = self.running.get_or_insert_with(|| {
            let input = FeedInput { topic: copy.topic.clone(), id: copy.topic_id, start: Start::Earliest };
            let mut reader = Reader::new(cx, input);
            reader.feed.guard_table(0);
            (reader, TableCopy::new(&copy.table))
        });
        if self.tickets.back().map_or(copy.reached, |(requests, _)| *requests) < copy.requested {
            self.tickets.push_back((copy.requested, reader.feed.read_to_end()));
        }
        let mut changes = Vec::new();
        let restores_times = copy.table.window.is_some() && copy.topic != copy.table.topic;
        reader.advance(cx, event, |record, schemas| {
            let restored = restores_times.then(|| ResultsTopic::restore_time(record));
            match converter.change(restored.as_ref().unwrap_or(record), schemas) {
                Err(CopyError::NeedsSchema) => false,
                // A record without a valid key is no row of the table.
                result => {
                    changes.extend(result);
                    copy.records += 1;
                    true
                }
            }
        })?;
        if !changes.is_empty() {
            copy.store.write(&changes).map_err(reading::query_failed)?;
        }
        copy.obstacle = reader.obstacle(cx);
        while let Some(&(requests, ticket)) = self.tickets.front()
            && reader.is_drained()
            && reader.feed.has_reached(ticket)
        {
            self.tickets.pop_front();
            copy.reached = requests;
            cx.shared.ready.extend(&copy.users);
        }
        Ok(())
    }

    fn stop(&mut self, cx: &mut Context<'_>) {
        if let Some((reader, _)) = self.running.take() {
            reading::close_link(cx, &reader.feed.link);
        }
    }
}

impl Job for Copier {
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>) -> Poll<()> {
        let mut copy = cx.shared.copies.all.remove(&cx.job.number);
        if let Some(copy) = &mut copy
            && copy.failure.is_none()
            && let Err(error) = self.update(cx, event, copy)
        {
            copy.failure = Some(error);
            cx.shared.ready.extend(&copy.users);
            self.stop(cx);
        }
        let cluster = cx.cluster();
        let is_defined = copy.as_ref().is_some_and(|LocalCopy { table, topic, .. }| {
            cluster.catalog().sources().get(&table.name).is_some_and(|it| it.source.defines(table))
                && topic == cluster.results_topic(&table.name).as_ref().map_or(&table.topic, |it| &it.name)
        });
        match copy {
            Some(copy) if !copy.users.is_empty() || (is_defined && !cx.has_reached(copy.expiry())) => {
                cx.shared.copies.all.insert(cx.job.number, copy);
                Poll::Pending
            }
            _ => {
                self.stop(cx);
                Poll::Ready(())
            }
        }
    }
}
