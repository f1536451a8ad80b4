//! Follows one table or query.
//!
//! Transactions commit in another order than that of their ids and timestamps, so the follower stays behind. It reads a
//! timestamp once the database's clock has passed it by the delay, and an id once it has been visible for that long. It
//! also waits for the open transactions that the database shows.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tidelog_sdk::{Error, Json, Offsets, Result, json};

use super::audit::Audit;
use super::chunk::{self, Chunk, Chunker, Origin, Row, Sender};
use super::cursor::Cursor;
use super::encode::Encoder;
use super::key::RowKey;
use super::offset::{self, Offset};
use super::query::Query;
use super::selection::Names;
use super::settings::Settings;
use super::writers::{PendingRead, count_committed_and_all};
use crate::database::{self, Cell, Column, Database, Dialect, Output, Statement, Table, TableName, find_column};
use crate::time::{MICROSECOND, MILLISECOND, Nanos};
use crate::warning::warn_once;

/// A smaller row cannot exceed the plugin's frame limit, so its key is not needed for an error.
const LARGE_ROW_BYTES: usize = 1024 * 1024;

pub(super) struct Follower<'a> {
    settings: &'a Settings,
    sender: &'a Sender,
    /// `None` for the configured query.
    table: Option<TableName>,
    names: Names,
    /// The table or the query, under the alias `t`.
    relation: String,
    origin: Arc<Origin>,
    offset: Offset,
    /// The key of the last row that has been read, if further rows may have the same offset.
    last_key: Option<Json>,
    /// Whether the table's ids have been seen to reach the offset.
    has_reached_offset: bool,
    pending: Option<PendingRead>,
    audit: Audit,
    pub(super) due_at: Instant,
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        sender: &'a Sender,
        table: Option<TableName>,
        dialect: Dialect,
        offsets: &Offsets,
    ) -> Result<Self> {
        let name = table.clone().unwrap_or_default();
        let names = Names::new(settings.database.endpoint.catalog(), &name);
        let partition = |name: &str| json!({"protocol": "1", "table": name});
        let (label, relation, mut partitions) = match &settings.query {
            // The line break ends a comment.
            Some(query) => ("the query".to_owned(), format!("({query}\n) t"), vec![json!({"query": "query"})]),
            None => {
                let own = partition(&if settings.qualifies_names { name.to_string() } else { name.name.clone() });
                // Versions of the JDBC connector and its drivers name a table in different ways.
                let partitions = vec![own, partition(&names.0[0]), json!({"table": name.name})];
                (format!("table {name}"), format!("{} t", dialect.quote_table(&name)), partitions)
            }
        };
        let is_bulk = settings.timestamp.is_none() && settings.incrementing.is_none();
        if !is_bulk && settings.query.as_ref().is_some_and(|query| Query::new(query, dialect).has_limit()) {
            settings.missed_rows("rows beyond the query's LIMIT are never read: move it to query.suffix".to_owned())?;
        }
        let stored = partitions.iter().find_map(|partition| offsets.get(partition));
        let offset = stored.map_or(Ok(Offset { id: settings.initial_id, ..Offset::default() }), Offset::from_json)?;
        let scope = stored.and_then(offset::scope).map(str::to_owned);
        let topic = settings.topic(&name.name);
        let origin = Arc::new(Origin { label, partition: partitions.swap_remove(0), topic, scope });
        Ok(Self {
            settings,
            sender,
            table,
            names,
            relation,
            origin,
            offset,
            last_key: stored.and_then(offset::key),
            has_reached_offset: false,
            pending: None,
            audit: Audit::new(),
            due_at: Instant::now(),
        })
    }

    /// Reads the rows that are due, and sets the time of the next step.
    pub(super) fn step(&mut self, database: &mut dyn Database) -> Result<()> {
        let pause = self.poll(database).map_err(|error| error.context(&self.origin.label))?;
        self.due_at = Instant::now() + pause;
        Ok(())
    }

    fn poll(&mut self, database: &mut dyn Database) -> Result<Duration> {
        let Settings { delay, poll_interval, .. } = *self.settings;
        let Some(table) = self.describe(database)? else { return Ok(poll_interval) };
        if table.has_row_security {
            let label = &self.origin.label;
            self.settings
                .missed_rows(format!("row-level security may hide rows of {label}: give the user BYPASSRLS"))?;
        }
        let mut cursor =
            Cursor::new(self.settings, database.dialect(), &self.names, &table.columns).map_err(Error::config)?;
        // An id orders rows by itself, and a suffix may have its own conditions or order.
        let keyed = (cursor.id.is_none() && self.settings.suffix.is_empty()).then_some(&table);
        let is_bulk = cursor.expressions().is_empty();
        if !is_bulk || (keyed.is_some() && !table.unique_keys.is_empty()) {
            self.check_scope(database, &cursor)?;
        }
        cursor.key = RowKey::new(keyed, database.dialect(), self.last_key.as_ref());
        if is_bulk {
            self.read(database, &table, &cursor, Offset::default())?;
            return Ok(poll_interval);
        }
        if cursor.is_local {
            cursor.clock_zone = self.audit.clock_zone(database, self.settings)?;
        }
        self.audit.run(database, self.settings, &cursor, self.table.as_ref(), &self.relation, &self.origin)?;
        let Some(mut pending) = self.pending.take() else {
            let Some(end) = self.next_end(database, &cursor)? else { return Ok(poll_interval) };
            let mut pending = PendingRead::new(database, self.table.as_ref(), end)?;
            let pause = match end.id {
                Some(_) => delay,
                None if self.try_read(database, &table, &cursor, &mut pending)? => return Ok(poll_interval),
                None => pending.wait(&self.origin.label),
            };
            self.pending = Some(pending);
            return Ok(pause);
        };
        if self.try_read(database, &table, &cursor, &mut pending)? {
            return Ok(if pending.end.id.is_some() { poll_interval.saturating_sub(delay) } else { poll_interval });
        }
        Ok(self.pending.insert(pending).wait(&self.origin.label))
    }

    /// Starts again if the offset is a position in something else. One that does not say is taken to fit.
    fn check_scope(&mut self, database: &mut dyn Database, cursor: &Cursor) -> Result<()> {
        let scope = format!("{} by {}", database.identity(self.table.as_ref())?, cursor.describe());
        match &self.origin.scope {
            Some(old) if *old == scope => return Ok(()),
            Some(old) => {
                let label = &self.origin.label;
                tidelog_sdk::warn(format_args!(
                    "reading {label} from the start, because its offset is a position in {old:?} and not in {scope:?}"
                ));
                // To start at the current time again would skip the rows since the offset.
                let timestamp = if self.settings.initial_millis == Some(-1) { self.offset.timestamp } else { None };
                self.offset = Offset { id: self.settings.initial_id, timestamp, skipped_local: None };
                self.last_key = None;
                self.pending = None;
            }
            None => {}
        }
        Arc::make_mut(&mut self.origin).scope = Some(scope);
        if self.offset == Offset::default() { Ok(()) } else { self.store_offset() }
    }

    /// Returns how far the next read may go, or `None` if there is nothing to read.
    fn next_end(&mut self, database: &mut dyn Database, cursor: &Cursor) -> Result<Option<Offset>> {
        if let (None, Some(id)) = (&cursor.timestamp, &cursor.id) {
            let highest = self.highest_id(database, id)?;
            self.has_reached_offset |= highest >= self.offset.id;
            if highest < self.offset.id {
                self.return_to(highest)?;
            }
            return Ok((highest > self.offset.id).then_some(Offset { id: highest, ..Offset::default() }));
        }
        let now = database::now(database)?;
        self.start_at_initial_time(cursor.timestamp_at(now))?;
        let timestamp = cursor.end_time(now - self.settings.delay.as_nanos() as Nanos);
        Ok(timestamp.map(|_| Offset { timestamp, ..Offset::default() }))
    }

    /// Handles an offset beyond the highest id, as after a `TRUNCATE` or a restore. Its ids may be used again.
    fn return_to(&mut self, highest: Option<i128>) -> Result<()> {
        let id = highest.max(self.settings.initial_id);
        if id == self.offset.id {
            return Ok(());
        }
        let label = &self.origin.label;
        // Rows may leave the result of a query and return, and a user may have set the offset in order to skip ids.
        let may_return = self.table.is_some() && self.has_reached_offset;
        if highest.is_some() {
            warn_once(format!(
                "the highest id of {label} is below its offset. If ids have started again, the rows that have them \
                 are not read: reset the connector's offsets"
            ));
        }
        if !may_return {
            return Ok(());
        }
        self.offset.id = id;
        self.store_offset()
    }

    /// Reads the rows up to a pending end. Returns `false` if some may be uncommitted.
    fn try_read(
        &mut self,
        database: &mut dyn Database,
        table: &Table,
        cursor: &Cursor,
        pending: &mut PendingRead,
    ) -> Result<bool> {
        if pending.has_writers(database, self.table.as_ref())? {
            return Ok(false);
        }
        if database.dialect().is_mysql() {
            let [start, end] = [self.offset, pending.end].map(|offset| cursor.bound(offset));
            let [committed, all] = count_committed_and_all(database, &cursor.count(&self.relation, &start, &end))?;
            if all > committed || committed == 0 {
                return Ok(all == 0);
            }
        }
        self.read(database, table, cursor, pending.end).map(|()| true)
    }

    fn store_offset(&self) -> Result<()> {
        let origin = Arc::clone(&self.origin);
        chunk::send(
            self.sender,
            Ok(Chunk { origin, rows: Vec::new(), offset: Some(self.offset), last_key: self.last_key.clone() }),
        )
    }

    fn describe(&self, database: &mut dyn Database) -> Result<Option<Table>> {
        if let Some(name) = &self.table {
            return database.describe(name);
        }
        let mut table = Table::default();
        if self.settings.timestamp.is_some() || self.settings.incrementing.is_some() {
            database.query(&format!("SELECT * FROM {} LIMIT 0", self.relation), &[], &mut |output| {
                if let Output::Columns(columns) = output {
                    table.columns = columns.to_vec();
                }
                Ok(())
            })?;
        }
        Ok(Some(table))
    }

    /// Stores the initial time at once, because "now" would be a later time after a restart.
    fn start_at_initial_time(&mut self, now: Nanos) -> Result<()> {
        let (None, Some(millis)) = (self.offset.timestamp, self.settings.initial_millis) else { return Ok(()) };
        let start = if millis == -1 { now } else { Nanos::from(millis) * MILLISECOND };
        self.offset.timestamp = Some(if self.offset.id.is_some() { start } else { start - MICROSECOND });
        self.store_offset()
    }

    fn highest_id(&self, database: &mut dyn Database, id: &str) -> Result<Option<i128>> {
        let rows = database::select(database, &format!("SELECT MAX({id}) FROM {}", self.relation), &[])?;
        let invalid =
            |text| Error::config(format!("the incrementing column contains {text:?}, which is not an integer"));
        rows.first().filter(|[text]| !text.is_empty()).map(|[text]| text.parse().map_err(|_| invalid(text))).transpose()
    }

    fn read(&mut self, database: &mut dyn Database, table: &Table, cursor: &Cursor, end: Offset) -> Result<()> {
        let (start, end, width) = (cursor.bound(self.offset), cursor.bound(end), cursor.expressions().len());
        let mut selected = "t.*".to_owned();
        for column in table.columns.iter().filter(|column| column.is_invisible) {
            selected += &format!(", t.{}", database.dialect().quote(&column.name));
        }
        let mut statement = match &self.settings.query {
            Some(query) if width == 0 => Statement::new(database.dialect(), query.clone()),
            _ => cursor.select(&selected, &self.relation, &start, &end),
        };
        statement.push("\n").push(&self.settings.suffix);
        let (mut chunker, mut encoder) = (Chunker::new(self.sender, &self.origin, self.settings.batch_rows), None);
        let mut last = self.offset;
        // With timestamps, a later row has a later offset, and only a limit can separate rows with equal ones.
        let needs_unique_ids = cursor.id.is_some() && (cursor.timestamp.is_none() || !self.settings.suffix.is_empty());
        let mut has_equal_ids = false;
        let mut has_rows = false;
        database.query(&statement.sql, &statement.parameters, &mut |output| match (output, &encoder) {
            (Output::Columns(columns), _) => {
                encoder = Some(self.encoder(table, columns.get(width..).unwrap_or_default())?);
                Ok(())
            }
            (Output::Row(cells), Some(encoder)) if cells.len() >= width => {
                let (values, cells) = cells.split_at(width);
                let offset = cursor.offset(values);
                has_equal_ids |= offset == Some(last);
                last = offset.unwrap_or(last);
                has_rows = true;
                chunker.push(convert(encoder, table, cells, offset))?;
                if chunker.is_full() {
                    chunker.last = offset.zip(cursor.key.of(&encoder.columns, cells));
                }
                Ok(())
            }
            _ => Err(Error::retriable("the database sent a row that does not match the query")),
        })?;
        if needs_unique_ids && has_equal_ids {
            warn_once(format!(
                "several rows of {} have the same {}, and further ones are missed: use a unique incrementing column",
                self.origin.label,
                cursor.describe()
            ));
        }
        self.offset = last;
        chunker.finish()?;
        // A poll in bulk mode is complete also if the rows that remained have been deleted.
        if has_rows {
            self.last_key = None;
        } else if width == 0 && self.last_key.take().is_some() {
            self.store_offset()?;
        }
        Ok(())
    }

    fn encoder(&self, table: &Table, columns: &[Column]) -> Result<Encoder<'a>> {
        // An invisible column is optional, so that a registry accepts it beside schemas that lack it.
        let is_required = |declared: &Column| declared.is_not_null && !declared.is_invisible;
        let with_constraint = |column: &Column| Column {
            is_not_null: table.columns.iter().any(|declared| declared.name == column.name && is_required(declared))
                && !self.settings.database.endpoint.may_read_as_null(&column.kind),
            ..column.clone()
        };
        let name = self.table.as_ref().map(|table| table.name.as_str());
        Encoder::new(self.settings, name, columns.iter().map(with_constraint).collect()).map_err(Error::config)
    }
}

fn convert(encoder: &Encoder<'_>, table: &Table, cells: &[Cell<'_>], offset: Option<Offset>) -> Row {
    let (json, schema) = match (encoder.row(cells), offset) {
        (Ok(json), Some(_)) => (json, Ok(Arc::clone(&encoder.schema))),
        (Ok(_), None) => (encoder.raw_row(cells), Err("its timestamp or id is invalid".to_owned())),
        (Err(reason), _) => (encoder.raw_row(cells), Err(reason)),
    };
    let value = |name| {
        Some(format!("{:.200}", String::from_utf8_lossy(cells.get(find_column(&encoder.columns, name)?)?.as_bytes())))
    };
    let key = match table.unique_keys.first() {
        _ if schema.is_ok() && json.len() < LARGE_ROW_BYTES => Json::Null,
        Some(key) => key.iter().map(|name| (name, value(name))).collect(),
        None => offset.unwrap_or_default().to_json(),
    };
    Row { json, schema, offset, key }
}
