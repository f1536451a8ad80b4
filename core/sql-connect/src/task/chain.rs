//! Finds the queries that write the inputs of a query, and those that read its output.
//!
//! A task uses the resulting [`Chain`] to decide which queries it waits for, and whose times it follows. A chain
//! depends only on the query and the catalog. An input takes its times from its writers only if all publish theirs.

use tidelog_sql::catalog::{Catalog, Query};
use tidelog_sql::engine::Writers;
use tidelog_sql::plan::Input;

use crate::class::QuerySpec;
use crate::feed::{Writer, all_writers, awaited, stream_writers};
use crate::service::Service;

/// The queries that read the output, directly or through others.
#[derive(Clone, Copy, Default)]
pub(super) struct Readers {
    /// Whether a join waits for its results.
    pub(super) has_join: bool,
    /// Whether a query with windows follows its times.
    pub(super) has_windows: bool,
}

impl Readers {
    fn find(query: &Query, catalog: &Catalog) -> Self {
        let mut readers = Self::default();
        for other in catalog.downstream(&query.id) {
            if !readers.has_join {
                readers.has_join = includes(&awaited(other, catalog), query);
            }
            if !readers.has_windows && other.plan.has_windows() {
                readers.has_windows = includes(&stream_writers(other, catalog), query);
            }
        }
        readers
    }
}

/// The writers and readers of one query.
pub(super) struct Chain {
    /// The queries that records wait for. It is `None` while the catalog lacks this query, and so may lack those too.
    pub(super) awaited: Option<Vec<Writer>>,
    /// The queries that write its streams, if its own results or those of its readers depend on time.
    pub(super) followed: Option<Vec<Writer>>,
    /// For each input, those of them that publish their times.
    pub(super) writers: Vec<Writers>,
    /// The queries that write any input, and so know when its snapshot has ended.
    pub(super) all_writers: Vec<Writer>,
    pub(super) readers: Readers,
}

impl Chain {
    /// Returns the chain of a query whose topics no other query writes or reads.
    pub(super) fn alone(query: &Query) -> Self {
        let followed = if query.plan.has_windows() { Some(Vec::new()) } else { None };
        Self {
            awaited: Some(Vec::new()),
            followed,
            writers: vec![Writers::Unknown; query.plan.inputs.len()],
            all_writers: Vec::new(),
            readers: Readers::default(),
        }
    }

    /// Returns the chain of a query among the queries of `catalog`.
    pub(super) fn new(spec: &QuerySpec, catalog: &Catalog) -> Self {
        let query = &spec.query;
        let readers = Readers::find(query, catalog);
        let awaited = find_awaited(spec, catalog);
        let all_writers = to_writers(&spec.service, &all_writers(query, catalog));
        // No window depends on the times of the inputs, so their writers need not be followed.
        if !query.plan.has_windows() && !readers.has_windows {
            let writers = vec![Writers::Unknown; query.plan.inputs.len()];
            return Self { awaited, followed: None, writers, all_writers, readers };
        }

        let followed = stream_writers(query, catalog);
        let mut writers = Vec::new();
        for input in &query.plan.inputs {
            writers.push(classify_writers(input, &followed));
        }
        Self { awaited, followed: Some(to_writers(&spec.service, &followed)), writers, all_writers, readers }
    }
}

/// Returns the value of [`Chain::awaited`].
fn find_awaited(spec: &QuerySpec, catalog: &Catalog) -> Option<Vec<Writer>> {
    let query = &spec.query;
    let depends_on_writers = !query.plan.joins.is_empty() || query.plan.has_windows();
    let is_in_catalog = catalog.queries().get(&query.id).is_some_and(|other| other.number == query.number);
    // A catalog that lacks the query may also lack its writers, and a join or a window would miss their results.
    if depends_on_writers && !is_in_catalog {
        return None;
    }
    Some(to_writers(&spec.service, &awaited(query, catalog)))
}

/// Returns which of the `followed` queries supply the times of `input`.
fn classify_writers(input: &Input, followed: &[&Query]) -> Writers {
    // The times of the writers are those of the records, which a timestamp column replaces.
    if input.source.timestamp.is_some() {
        return Writers::Unknown;
    }
    let mut direct: Vec<&Query> = Vec::new();
    for &writer in followed {
        let writes_input = writer.plan.sink().is_some_and(|sink| sink.topic == input.source.topic);
        if !writes_input {
            continue;
        }
        // The times of the other writers do not cover the records of this one.
        if !writer.plan.publishes_times() {
            return Writers::Unknown;
        }
        direct.push(writer);
    }
    match direct[..] {
        [] => Writers::Unknown,
        [only] if !only.is_insert => Writers::One,
        _ => Writers::Several,
    }
}

/// Compares queries by number, which a replacement keeps.
fn includes(queries: &[&Query], query: &Query) -> bool {
    queries.iter().any(|other| other.number == query.number)
}

fn to_writers(service: &Service, queries: &[&Query]) -> Vec<Writer> {
    queries.iter().map(|query| Writer::new(service, query)).collect()
}
