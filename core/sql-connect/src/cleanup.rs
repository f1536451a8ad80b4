//! Deletes what dropped queries and interrupted statements have left behind.
//!
//! A number is never given to a second query. So a topic with a past number that no connector uses is unused for good,
//! however old the view of the catalog is.

use std::collections::BTreeSet;

use tidelog_client::call::{self, Output as _};
use tidelog_client::{Failure, Operation, Outcome};

use crate::round::Round;
use crate::service::Service;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    New,
    Listing,
    Deleting,
}

/// Deletes the own topics and the groups of dropped queries. It ignores failures, since it is repeated.
#[derive(Debug)]
pub struct Cleanup {
    service: Service,
    /// The names of the connectors that exist or still have a task.
    used: BTreeSet<String>,
    next_query: u64,
    stage: Stage,
}

impl Cleanup {
    pub(crate) fn new(service: Service, used: BTreeSet<String>, next_query: u64) -> Self {
        Self { service, used, next_query, stage: Stage::New }
    }

    /// Takes the results of the last round, of which there are none at first.
    pub fn next(&mut self, mut results: Vec<Result<Outcome, Failure>>) -> Round<()> {
        match std::mem::replace(&mut self.stage, Stage::Deleting) {
            Stage::New if self.next_query > 0 => {
                self.stage = Stage::Listing;
                Round::Call(vec![Operation::Describe { topics: None }])
            }
            Stage::Listing => {
                let cluster = results.pop().and_then(|result| call::Cluster::from_result(result).ok());
                let mut groups = BTreeSet::new();
                let mut calls = Vec::new();
                for topic in cluster.into_iter().flat_map(|cluster| cluster.topics) {
                    if let Some((connector, number)) = self.service.query_of(&topic.name)
                        && number < self.next_query
                        && !self.used.contains(connector)
                    {
                        groups.insert(self.service.group_of(connector));
                        calls.push(Operation::DeleteTopic { name: topic.name });
                    }
                }
                calls.extend(groups.into_iter().map(|group| Operation::DeleteGroup { group }));
                if calls.is_empty() { Round::Done(()) } else { Round::Call(calls) }
            }
            Stage::New | Stage::Deleting => Round::Done(()),
        }
    }
}
