//! Explains a wrong response by the earlier requests that changed the same partitions or group.

use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::{ApiKey, Request};

use crate::details::list;
use crate::requests;
use crate::{Details, Fact, Stamp};

/// The most earlier requests, and the most records of each, that a violation lists.
const LISTED_MAX: usize = 4;

/// The requests that may have changed a partition or a group, oldest first.
#[derive(Debug, Default)]
pub(super) struct Changes(Vec<(Stamp, Request)>);

impl Changes {
    pub(super) fn record(&mut self, sent: Stamp, request: &Request) {
        use ApiKey::{DeleteRecords, JoinGroup, LeaveGroup, OffsetCommit, Produce, SyncGroup};
        if matches!(request.header.api_key, Produce | DeleteRecords | JoinGroup | SyncGroup | LeaveGroup | OffsetCommit)
        {
            self.0.push((sent, request.clone()));
        }
    }

    /// Adds a request, its subjects, and the last changes to them.
    pub(super) fn explain(&self, details: Details, sent: Stamp, request: &Request) -> Details {
        let subjects = requests::subjects(&request.body);
        let related = self
            .0
            .iter()
            .rev()
            .filter(|(_, earlier)| requests::subjects(&earlier.body).iter().any(|it| subjects.contains(it)));
        details
            .facts(related.take(LISTED_MAX).map(|(sent, earlier)| fact(*sent, earlier)))
            .fact(fact(sent, request))
            .about(subjects)
    }
}

fn fact(sent: Stamp, request: &Request) -> Fact {
    let batches = request.batches.iter().flatten().flat_map(|batch| views(batch.bytes(), Check::Header)).flatten();
    let times: Vec<i64> =
        batches.flat_map(|view| view.records().unwrap_or_default()).map(|it| it.timestamp.0).collect();
    let text = format!("The client sends {}", requests::describe(&request.body));
    sent.fact(match times.len() {
        0 => text,
        count => format!("{text}: {count} records, the first with timestamps {}", list(times.iter().take(LISTED_MAX))),
    })
}

/// Returns the field around byte `at` of a response's `Debug` form, and the simple fields next to it.
pub(super) fn fields_at(text: &[u8], at: usize) -> String {
    let (before, after) = text.split_at(at.min(text.len()));
    let is_inside = |byte: &&u8| !b"{}".contains(byte);
    let start = before.len() - before.iter().rev().take(70).take_while(is_inside).count();
    let end = before.len() + after.iter().take(60).take_while(is_inside).count();
    String::from_utf8_lossy(&text[start..end]).trim().to_owned()
}
