//! The place of a query among those that write its inputs and read its output.

use tidelog_sql::catalog::{Catalog, Query};
use tidelog_sql::engine::Writers;
use tidelog_sql::plan::Input;

use crate::class::QuerySpec;
use crate::feed::{Writer, awaited, stream_writers};

/// The queries that read the output, directly or through others.
#[derive(Clone, Copy, Default)]
pub(super) struct Readers {
    /// Whether a join waits for its results.
    pub(super) has_join: bool,
    /// Whether a query with windows follows its times.
    pub(super) has_windows: bool,
}

pub(super) struct Chain {
    /// The queries that records wait for. It is `None` while the catalog lacks this query, and so may lack those too.
    pub(super) awaited: Option<Vec<Writer>>,
    /// The queries that write its streams, if its own results or those of its readers depend on time.
    pub(super) followed: Option<Vec<Writer>>,
    /// For each input, those of them that publish their times.
    pub(super) writers: Vec<Writers>,
    pub(super) readers: Readers,
}

impl Chain {
    /// Returns the chain of a query that is alone.
    pub(super) fn alone(query: &Query) -> Self {
        Self {
            awaited: Some(Vec::new()),
            followed: query.plan.has_windows().then(Vec::new),
            writers: vec![Writers::Unknown; query.plan.inputs.len()],
            readers: Readers::default(),
        }
    }

    pub(super) fn new(QuerySpec { service, query, .. }: &QuerySpec, catalog: &Catalog) -> Self {
        let is_this = |other: &Query| other.number == query.number;
        let queries = catalog.queries().values();
        let follows =
            |other: &Query| other.plan.has_windows() && stream_writers(other, catalog).into_iter().any(is_this);
        let readers = Readers {
            has_join: queries.clone().any(|join| awaited(join, catalog).into_iter().any(is_this)),
            has_windows: queries.clone().any(follows),
        };
        let describe = |all: &[&Query]| all.iter().map(|writer| Writer::new(service, writer)).collect();
        let is_known = query.plan.joins.is_empty() && !query.plan.has_windows() || queries.clone().any(is_this);
        let followed = (query.plan.has_windows() || readers.has_windows).then(|| stream_writers(query, catalog));
        let writers = |input: &Input| {
            let is_direct = |it: &&&Query| it.plan.sink().is_some_and(|sink| sink.topic == input.source.topic);
            let direct: Vec<_> = followed.iter().flatten().filter(is_direct).collect();
            // The times of the writers are those of the records, which a timestamp column replaces.
            match direct[..] {
                _ if input.source.timestamp.is_some() || !direct.iter().all(|it| it.plan.publishes_times()) => {
                    Writers::Unknown
                }
                [] => Writers::Unknown,
                [only] if !only.is_insert => Writers::One,
                _ => Writers::Several,
            }
        };
        Self {
            awaited: is_known.then(|| describe(&awaited(query, catalog))),
            writers: query.plan.inputs.iter().map(writers).collect(),
            followed: followed.as_deref().map(describe),
            readers,
        }
    }
}
