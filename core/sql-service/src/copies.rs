//! The local copies of tables that all pull queries share. A job of its own keeps each current.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::TopicId;
use tidelog_protocol::time::{Duration, Instant};
use tidelog_sql::engine::Store;
use tidelog_sql::source::Source;

use crate::response::Error;

const UNUSED_MAX: Duration = Duration::from_secs(60 * 60);
/// A copy keeps the rows that retention deletes, so new queries stop using it at this age.
const AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
const COPIES_MAX: usize = 100;

pub(crate) struct LocalCopy {
    pub(crate) table: Source,
    /// The topic that it reads: the results topic of the table's query, or else the table's own.
    pub(crate) topic: String,
    pub(crate) topic_id: TopicId,
    pub(crate) store: Box<dyn Store>,
    /// The number of times that queries have asked for the end of the topic.
    pub(crate) requested: u64,
    /// How many of those requests the store satisfies.
    pub(crate) reached: u64,
    /// The jobs of the queries that use it.
    pub(crate) users: BTreeSet<u64>,
    pub(crate) records: u64,
    /// Why it makes no progress.
    pub(crate) obstacle: Option<String>,
    pub(crate) failure: Option<Error>,
    created: Instant,
    used: Instant,
}

impl LocalCopy {
    pub(crate) fn new(
        now: Instant,
        table: Source,
        (topic, topic_id): (String, TopicId),
        store: Box<dyn Store>,
    ) -> Self {
        Self {
            table,
            topic,
            topic_id,
            store,
            requested: 0,
            reached: 0,
            users: BTreeSet::new(),
            records: 0,
            obstacle: None,
            failure: None,
            created: now,
            used: now,
        }
    }

    /// Returns when it is deleted, unless a query uses it then.
    pub(crate) fn expiry(&self) -> Instant {
        if self.failure.is_some() { self.created } else { (self.used + UNUSED_MAX).min(self.created + AGE_MAX) }
    }

    /// Registers a query, and returns the value that [`Self::reached`] must have before the query reads.
    pub(crate) fn enter(&mut self, now: Instant, job: u64) -> u64 {
        self.users.insert(job);
        self.used = now;
        self.requested += 1;
        self.requested
    }
}

/// By the number of the job that fills them.
#[derive(Default)]
pub(crate) struct Copies {
    pub(crate) all: BTreeMap<u64, LocalCopy>,
    /// The copies whose jobs do not exist yet.
    pub(crate) unstarted: Vec<u64>,
}

impl Copies {
    pub(crate) fn find(&self, now: Instant, table: &Source, topic: &(String, TopicId)) -> Option<u64> {
        let fits = |copy: &LocalCopy| {
            now < copy.expiry() && (&copy.topic, copy.topic_id) == (&topic.0, topic.1) && copy.table == *table
        };
        self.all.iter().find(|(_, copy)| fits(copy)).map(|(number, _)| *number)
    }

    /// Adds a copy. It may replace the one that has been unused longest, whose job then ends.
    pub(crate) fn add(&mut self, number: u64, copy: LocalCopy, ready: &mut BTreeSet<u64>) {
        let unused = self.all.iter().filter(|(_, copy)| copy.users.is_empty());
        if self.all.len() >= COPIES_MAX
            && let Some((_, oldest)) = unused.map(|(number, copy)| (copy.used, *number)).min()
        {
            self.all.remove(&oldest);
            ready.insert(oldest);
        }
        self.all.insert(number, copy);
        self.unstarted.push(number);
    }
}
