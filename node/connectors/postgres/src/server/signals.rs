//! Reads the signals that users insert into the signal table, whose columns are id, type and data.

use serde::Deserialize;
use tidelog_connectors_common::status;
use tidelog_sdk::{Error, Result};

use super::tables::{Survey, TableRow};
use crate::pgoutput::{Cell, Change};
use crate::settings::{Patterns, Settings};
use crate::state::{DebeziumRequest, Request, State};

const DATA_BYTES_MAX: usize = 16 * 1024;
const SIGNALS_MAX: usize = 1000;
/// Every offset has the pending requests.
const REQUESTS_BYTES_MAX: usize = 256 * 1024;

#[derive(Default)]
pub(super) struct Signals {
    /// The object id of the signal table.
    pub table: Option<u32>,
    /// The signals of the current transaction.
    pending: Vec<Signal>,
}

struct Signal {
    id: String,
    action: Action,
}

enum Action {
    Execute(Data),
    Stop(Data),
    SetPaused(bool),
    Log(String),
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Data {
    data_collections: Option<Vec<String>>,
    #[serde(rename = "type")]
    kind: Option<String>,
    /// The older form, which applies to all tables.
    additional_condition: Option<String>,
    additional_conditions: Option<Vec<Condition>>,
    message: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Condition {
    data_collection: String,
    filter: String,
}

impl Signals {
    pub(super) fn observe(&mut self, change: &Change<'_>) {
        if self.table != Some(change.oid) || change.is_update {
            return;
        }
        let Some(row) = &change.new else { return };
        let id = match row.first() {
            Some(Cell::Text(id)) => format!("{:.100}", String::from_utf8_lossy(id)),
            _ => String::new(),
        };
        match parse(row) {
            Ok(None) => {}
            Ok(Some(action)) if self.pending.len() < SIGNALS_MAX => self.pending.push(Signal { id, action }),
            Ok(Some(_)) => status::report(format!("ignoring signals: a transaction may have {SIGNALS_MAX}")),
            Err(error) => ignore(&id, &error),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn requests_snapshot(&self) -> bool {
        self.pending.iter().any(|signal| matches!(signal.action, Action::Execute(_)))
    }

    /// Carries out the signals of a transaction that has committed.
    pub(super) fn apply(&mut self, survey: &Survey, settings: &Settings, state: &mut State) {
        for Signal { id, action } in self.pending.drain(..) {
            let result = match action {
                Action::Execute(data) => execute(&data, survey, settings, state),
                Action::Stop(data) => {
                    stop(&data, survey, state);
                    Ok(())
                }
                Action::SetPaused(is_paused) => {
                    state.is_paused = is_paused;
                    Ok(())
                }
                Action::Log(message) => {
                    tidelog_sdk::info(format!("signal {id:?}: {message:?}"));
                    Ok(())
                }
            };
            if let Err(error) = result {
                ignore(&id, &error);
            }
            // As in Debezium, only a running snapshot can be paused.
            state.is_paused &= state.requests.iter().any(|request| !request.needs_signal);
        }
    }
}

fn ignore(id: &str, error: &Error) {
    status::report(format!("ignoring a signal with id {id:?}: {error}"));
}

fn parse(row: &[Cell<'_>]) -> Result<Option<Action>> {
    let [_, Cell::Text(kind), data, ..] = row else {
        return Err(Error::config("the signal table must have the columns id, type and data"));
    };
    let data = || match data {
        Cell::Text(text) if text.len() > DATA_BYTES_MAX => {
            Err(Error::config(format!("its data exceeds {DATA_BYTES_MAX} bytes")))
        }
        Cell::Text(text) if !text.trim_ascii().is_empty() => {
            serde_json::from_slice(text).map_err(|error| Error::config(format!("invalid data: {error}")))
        }
        _ => Ok(Data::default()),
    };
    Ok(Some(match *kind {
        b"execute-snapshot" => Action::Execute(data()?),
        b"stop-snapshot" => Action::Stop(data()?),
        b"pause-snapshot" => Action::SetPaused(true),
        b"resume-snapshot" => Action::SetPaused(false),
        b"log" => Action::Log(data()?.message.unwrap_or_default()),
        // Debezium writes these around its own chunks.
        b"snapshot-window-open" | b"snapshot-window-close" => return Ok(None),
        _ => {
            let types = "execute-snapshot, stop-snapshot, pause-snapshot, resume-snapshot or log";
            return Err(Error::config(format!("its type must be {types}")));
        }
    }))
}

/// A pattern, or a name whose parts may be quoted.
struct Selector {
    name: String,
    pattern: Option<Patterns>,
}

impl Selector {
    fn new(text: &str) -> Self {
        let name = text.trim().replace('"', "");
        Self { pattern: Patterns::compile(&name).ok(), name }
    }

    fn matches(&self, table: &TableRow) -> bool {
        let name = table.qualified();
        name == self.name || self.pattern.as_ref().is_some_and(|pattern| pattern.matches(&name).unwrap_or(false))
    }
}

fn execute(data: &Data, survey: &Survey, settings: &Settings, state: &mut State) -> Result<()> {
    let is_blocking = match data.kind.as_ref().map(|kind| kind.to_ascii_lowercase()).as_deref() {
        None | Some("incremental") => false,
        Some("blocking") => true,
        Some(_) => return Err(Error::config("the type in its data must be incremental or blocking")),
    };
    let Some(collections) = data.data_collections.as_ref().filter(|list| !list.is_empty()) else {
        return Err(Error::config("data-collections must be a list of tables"));
    };
    let mut tables: Vec<&TableRow> = Vec::new();
    let mut readable = survey.readable(settings);
    for selector in collections.iter().map(|text| Selector::new(text)) {
        tables.extend(readable.extract_if(.., |table| selector.matches(table)));
        if !tables.iter().any(|table| selector.matches(table)) {
            status::report(format!("{:.200} in a signal matches no captured SCHEMA.TABLE", selector.name));
        }
    }
    let mut conditions = Vec::new();
    for Condition { data_collection, filter } in data.additional_conditions.iter().flatten() {
        let selector = Selector::new(data_collection);
        // Sending all rows instead could be far more than the user intends.
        if !tables.iter().any(|table| selector.matches(table)) {
            return Err(Error::config(format!("the condition for {data_collection:.200} matches none of its tables")));
        }
        conditions.push((selector, filter));
    }
    let mut requests = state.requests.clone();
    for table in tables {
        let filter = conditions.iter().find(|(selector, _)| selector.matches(table)).map(|(_, filter)| *filter);
        let filter = filter.or(data.additional_condition.as_ref()).filter(|sql| !sql.trim().is_empty()).cloned();
        add(&mut requests, survey, Request { oid: table.oid, filter, is_blocking, ..Request::default() });
    }
    if serde_json::to_string(&requests)?.len() > REQUESTS_BYTES_MAX {
        return Err(Error::config(format!("the pending snapshots would exceed {REQUESTS_BYTES_MAX} bytes")));
    }
    state.requests = requests;
    Ok(())
}

/// Adds a request in place of those that it makes unnecessary, and of failed ones.
fn add(requests: &mut Vec<Request>, survey: &Survey, mut request: Request) {
    requests.retain(|other| {
        // The stream has left out changes for an exact snapshot, and the signal's rows would not make up for them.
        if other.is_exact || !survey.table(other.oid).is_some_and(|table| table.lineage.contains(&request.oid)) {
            return true;
        }
        request.is_new |= other.is_new;
        let has_failed = other.error.is_some() && other.filter.is_some();
        request.filter.is_some() && request.filter != other.filter && !has_failed
    });
    requests.push(request);
}

fn stop(data: &Data, survey: &Survey, state: &mut State) {
    let selectors: Vec<_> = data.data_collections.iter().flatten().map(|text| Selector::new(text)).collect();
    let is_selected = |table: &TableRow| selectors.is_empty() || selectors.iter().any(|it| it.matches(table));
    let is_stopped =
        |request: &mut Request| survey.table(request.oid).is_none_or(|it| survey.lineage(it).any(is_selected));
    let stopped: Vec<Request> = state.requests.extract_if(.., is_stopped).collect();
    let names = status::list(stopped.iter().filter_map(|request| survey.table(request.oid)).map(TableRow::qualified));
    tidelog_sdk::info(if names.is_empty() {
        "no snapshot to stop".to_owned()
    } else {
        format!("stopped the snapshot of {names}")
    });
}

/// Restarts the tables of an incremental snapshot that Debezium has left unfinished. Its cursor is a Java object.
pub(super) fn adopt(requests: Vec<DebeziumRequest>, survey: &Survey, state: &mut State) {
    for DebeziumRequest { table, filter } in requests {
        let name = table.replace('"', "");
        if let Some(table) = survey.tables.iter().find(|table| table.qualified() == name) {
            let filter = filter.filter(|sql| !sql.is_empty());
            state.requests.push(Request { oid: table.oid, filter, ..Request::default() });
        }
    }
}
