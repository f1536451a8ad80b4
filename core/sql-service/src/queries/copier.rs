//! Keeps the local copy of a table current, with the server's login.

use std::collections::VecDeque;
use std::task::Poll;

use tidelog_client::Input;
use tidelog_sql::engine::{CopyError, TableCopy};
use tidelog_sql_connect::{FeedInput, Start, Ticket};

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
            let input = FeedInput { topic: copy.table.topic.clone(), id: copy.topic_id, start: Start::Earliest };
            (Reader::new(cx, input), TableCopy::new(&copy.table))
        });
        if self.tickets.back().map_or(copy.reached, |(requests, _)| *requests) < copy.requested {
            self.tickets.push_back((copy.requested, reader.feed.read_to_end()));
        }
        let mut changes = Vec::new();
        reader.advance(cx, event, |record, schemas| match converter.change(record, schemas) {
            Err(CopyError::NeedsSchema) => false,
            // A record without a valid key is no row of the table.
            result => {
                changes.extend(result);
                copy.records += 1;
                true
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
        let catalog = cx.catalog();
        let is_defined =
            |copy: &LocalCopy| catalog.sources().get(&copy.table.name).is_some_and(|it| it.source == copy.table);
        match copy {
            Some(copy) if !copy.users.is_empty() || (is_defined(&copy) && !cx.has_reached(copy.expiry())) => {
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
