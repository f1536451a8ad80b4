//! Sends requests one at a time and retries them with exponential backoff.
//!
//! If the server rejects a whole request, the batch is halved until the offending record is isolated, so that the other
//! records are still delivered.

use std::collections::VecDeque;

use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector};

use super::{BatchStatus, PreparedRequest, RetryPolicy, Status, Target};
use crate::builtin::connector::{ConnectorIo, ConnectorTask, Next};
use crate::time::Duration;

/// The maximum delay between retries.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The records of one [`ToConnector::Put`].
#[derive(Debug)]
struct Put {
    id: u64,
    /// The records that are not yet written, skipped or rejected.
    records: Vec<SinkRecord>,
    refused: Vec<Refused>,
}

/// One attempt of an HTTP sink task.
#[derive(Debug)]
pub(in crate::builtin) struct Sink {
    target: Target,
    policy: RetryPolicy,
    puts: VecDeque<Put>,
    flush_requested: bool,
    /// The number of consecutive retries without progress.
    retries: u32,
    /// The current batch size limit. It is halved when a request is rejected or gets no response, and doubled after a
    /// success.
    max_records: usize,
    /// The index of the node to use. It advances when a node does not respond.
    server: usize,
}

impl Sink {
    pub(in crate::builtin) fn new(target: Target, policy: RetryPolicy) -> Self {
        Self {
            target,
            policy,
            puts: VecDeque::new(),
            flush_requested: false,
            retries: 0,
            max_records: usize::MAX,
            server: 0,
        }
    }
}

impl ConnectorTask for Sink {
    /// Handles messages and sends at most one request. A message that arrives during a backoff triggers the retry
    /// immediately.
    fn step(&mut self, io: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        for message in messages {
            match message {
                ToConnector::Open { .. } => out.push(FromConnector::Opened),
                ToConnector::Put { id, records } => {
                    self.puts.push_back(Put { id, records, refused: Vec::new() });
                }
                ToConnector::Flush => self.flush_requested = true,
                ToConnector::Close => {
                    out.push(FromConnector::Closed);
                    return Next::End;
                }
                ToConnector::Credit { .. } | ToConnector::Committed { .. } => {
                    return fail(Class::Bug, "a sink connector received a message for sources".to_owned(), out);
                }
            }
        }
        let Some(put) = self.puts.front_mut() else {
            if std::mem::take(&mut self.flush_requested) {
                out.push(FromConnector::Flushed);
            }
            return Next::Listen;
        };
        if put.records.is_empty() {
            put.refused.sort_by(|a, b| (&a.place, a.offset).cmp(&(&b.place, b.offset)));
            out.push(FromConnector::Accepted { id: put.id, refused: std::mem::take(&mut put.refused) });
            self.puts.pop_front();
            return Next::Work;
        }
        let prepared = self.target.prepare(&put.records, self.max_records, self.server);
        let (result, pause) = match &prepared.request {
            None => (BatchStatus::Each(Vec::new()), None),
            Some(request) => match io.web().ask(request) {
                Ok(response) => {
                    let response = response.redact(request);
                    (self.target.classify(&response), response.pause)
                }
                Err(why) => {
                    // The batch may be too large to process within the timeout.
                    (self.max_records, self.server) = ((prepared.items.len() / 2).max(1), self.server.wrapping_add(1));
                    (BatchStatus::All(Status::Retry(why)), None)
                }
            },
        };
        self.apply_result(&prepared, result, pause, out)
    }
}

impl Sink {
    /// Applies the result of a request to the pending records.
    fn apply_result(
        &mut self,
        prepared: &PreparedRequest,
        result: BatchStatus,
        pause: Option<Duration>,
        out: &mut Vec<FromConnector>,
    ) -> Next {
        let statuses = match result {
            // Either one record is invalid or the batch is too large.
            BatchStatus::All(Status::Refused(_)) if prepared.items.len() > 1 => {
                self.max_records = prepared.items.len() / 2;
                return Next::Work;
            }
            BatchStatus::All(status) => vec![status; prepared.items.len()],
            BatchStatus::Each(statuses) if statuses.len() == prepared.items.len() => statuses,
            BatchStatus::Each(statuses) => {
                let why =
                    format!("the server returned {} results for {} records", statuses.len(), prepared.items.len());
                vec![Status::Retry(why); prepared.items.len()]
            }
        };
        let mut refused = prepared.refused.clone();
        let put = self.puts.front_mut().expect("the request was built from a pending put");
        let keeps_order = self.target.keeps_order(&put.records[..prepared.covers]);
        let (mut done, mut to_retry, mut retry_reason) = (prepared.covers, Vec::new(), None);
        for (item, status) in prepared.items.iter().zip(statuses) {
            match status {
                Status::Done => {}
                Status::Refused(why) => refused.push((*item, why)),
                Status::Ignored(why) => out.push(FromConnector::Note(format!("skipped a record: {why}"))),
                Status::Fatal(why) => return fail(Class::Config, why, out),
                Status::Retry(why) => {
                    retry_reason.get_or_insert(why);
                    if keeps_order {
                        // Resend all later records too, to preserve order.
                        done = *item;
                        break;
                    }
                    to_retry.push(*item);
                }
            }
        }
        refused.retain(|(item, _)| *item < done);
        put.refused.extend(refused.into_iter().map(|(item, why)| {
            let record = &put.records[item];
            Refused { place: record.place.clone(), offset: record.offset, why }
        }));
        if done > to_retry.len() {
            self.retries = 0;
        }
        let mut items = 0..;
        put.records.retain(|_| items.next().is_some_and(|item| item >= done || to_retry.binary_search(&item).is_ok()));
        let Some(why) = retry_reason else {
            self.max_records = self.max_records.saturating_mul(2);
            return Next::Work;
        };
        if self.retries >= self.policy.retries {
            return fail(Class::Retriable, why, out);
        }
        let next = Duration(self.policy.pause.0 << self.retries.min(16)).min(BACKOFF_MAX);
        self.retries += 1;
        Next::Look(pause.map_or(next, |pause| pause.max(next)).min(BACKOFF_MAX))
    }
}

fn fail(class: Class, why: String, out: &mut Vec<FromConnector>) -> Next {
    out.push(FromConnector::Failed { class, why });
    Next::End
}
