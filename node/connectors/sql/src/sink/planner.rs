//! Turns the records of one batch into rows, and adapts their tables on the way.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidelog_sdk::{Error, ErrorClass, Result, SinkRecord, Value};

use super::change::Change;
use super::convert::Converter;
use super::fit::Misfit;
use super::plan::Plan;
use super::progress::Progress;
use super::schema::Schema;
use super::settings::{Operation, Settings};
use super::store::Store;
use super::tables::Tables;
use super::write::Row;
use crate::database::{Database, Dialect, Table};
use crate::warning::warn_once;

/// How many of the latest plans are tried for a record.
const PLANS_MAX: usize = 16;
/// A smaller batch is converted completely before it is sent.
const STREAMED_RECORDS_MIN: usize = 100;

/// A record with its index, and the schemas of its key and its value.
type Input<'a> = (usize, &'a SinkRecord, [Option<&'a Schema>; 2]);

struct Recent<'a> {
    /// The record that the plan was made for.
    first: &'a SinkRecord,
    /// The last timestamp at which that record's fields belong to the same columns.
    until: i64,
    plan: Rc<Plan>,
}

pub(super) struct Planner<'a> {
    settings: &'a Settings,
    store: &'a Store,
    pub(super) tables: &'a mut Tables,
    event_topics: &'a mut BTreeSet<Arc<str>>,
    plans: Vec<Recent<'a>>,
    /// Whether a wrong setting would cause the last error for every record.
    pub(super) suspects_config: bool,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        store: &'a Store,
        tables: &'a mut Tables,
        event_topics: &'a mut BTreeSet<Arc<str>>,
    ) -> Self {
        Self { settings, store, tables, event_topics, plans: Vec::new(), suspects_config: false }
    }

    /// Commits the leading records that one `COPY` can insert, and returns their number. It converts each record while
    /// the database inserts the earlier ones. If the database refuses a row, it commits none.
    pub(super) fn copy_leading(
        &mut self,
        database: &mut dyn Database,
        progress: &mut Progress<'_>,
        mut records: impl ExactSizeIterator<Item = Input<'a>>,
    ) -> Result<usize> {
        let settings = self.settings;
        if records.len() < STREAMED_RECORDS_MIN || database.dialect() != Dialect::Postgres || settings.routes_by_source
        {
            return Ok(0);
        }
        let Some(input @ (index, first, _)) = records.next() else { return Ok(0) };
        if first.rejection().is_some() {
            return Ok(0);
        }
        let destination = settings.destination(&first.topic)?;
        let result = self.row(database, input).and_then(|row| {
            let Some(Row { plan, cells, .. }) = row.filter(|row| row.plan.operation == Operation::Insert) else {
                return Ok(0);
            };
            let Some(sql) = plan.copy() else { return Ok(0) };
            let mut count = 1;
            let mut end = index + 1;
            let rest = records.map_while(|(index, record, schemas)| {
                let change = Change::read(record, schemas, settings).ok()??;
                if record.rejection().is_some() || record.value == Value::Null || !self.plans[0].fits(record, &change) {
                    return None;
                }
                let converter = Converter { settings, dialect: Dialect::Postgres, is_event: change.is_event() };
                let cells = plan.cells(&change, &converter).ok()?;
                if plan.misfits(&cells).any(|(misfit, ..)| misfit == Misfit::Overflow || !settings.may_round) {
                    return None;
                }
                count += 1;
                end = index + 1;
                Some(cells)
            });
            database.run(database.dialect().begin())?;
            database.copy(&sql, &mut [cells].into_iter().chain(rest))?;
            progress.advance(database, end)?;
            progress.commit(database).map(|()| count)
        });
        result.or_else(|error| match error.class() {
            ErrorClass::Data => progress.rollback(database).map(|()| 0),
            _ => Err(error.context(destination)),
        })
    }

    /// Returns `None` if the record changes nothing.
    pub(super) fn row(&mut self, database: &mut dyn Database, input: Input<'a>) -> Result<Option<Row<'a>>> {
        let (index, record, schemas) = input;
        let change = Change::read(record, schemas, self.settings).map_err(|unreadable| {
            self.suspects_config = unreadable.suggests_config;
            if unreadable.stops_task { Error::config(unreadable.reason) } else { Error::data(unreadable.reason) }
        });
        let Some(mut change) = change? else { return Ok(None) };
        if change.is_event() && !self.event_topics.contains(&record.topic) {
            self.event_topics.insert(Arc::clone(&record.topic));
        }
        // After a restart, a tombstone can be the first record. Debezium marks it with headers.
        let is_marked = || record.headers.iter().any(|(name, _)| name.starts_with("__debezium."));
        let follows_event = record.value == Value::Null && (self.event_topics.contains(&record.topic) || is_marked());
        let is_event = change.is_event() || follows_event;
        let converter = Converter { settings: self.settings, dialect: database.dialect(), is_event };
        // Each further round has a wider column, or one less that can be widened.
        'plan: loop {
            self.suspects_config = true;
            let Some(plan) = self.plan(database, record, &mut change, &converter)? else { return Ok(None) };
            self.suspects_config = false;
            let cells = plan.cells(&change, &converter).map_err(Error::data)?;
            for (misfit, field, column) in plan.misfits(&cells) {
                let table = &plan.table.name;
                let field = &change.fields[field];
                if self.tables.widen(database, table, column, field, &converter)? {
                    self.plans.retain(|other| other.plan.table.name != *table);
                    continue 'plan;
                }
                if misfit == Misfit::Rounded && !self.settings.may_round {
                    return Err(Error::data(format!(
                        "the column {:?} would round or cut the value {:.40}: give it a wider type, or set \
                         tidelog.round.values=true",
                        column.name,
                        field.item.to_text()
                    )));
                }
            }
            return Ok(Some(Row { index, plan, cells }));
        }
    }

    fn plan(
        &mut self,
        database: &mut dyn Database,
        record: &'a SinkRecord,
        change: &mut Change<'_>,
        converter: &Converter<'_>,
    ) -> Result<Option<Rc<Plan>>> {
        let table_name = || self.settings.table(&record.topic, change.source);
        let routed = self.settings.routes_by_source.then(table_name).transpose()?;
        let fits = |it: &&Recent<'_>| routed.iter().all(|name| *name == it.plan.table.name) && it.fits(record, change);
        if let Some(recent) = self.plans.iter().find(fits) {
            return Ok(Some(Rc::clone(&recent.plan)));
        }
        let name = table_name()?;
        let Some(table) = self.tables.prepare(database, self.store, &name, change, converter)? else { return Ok(None) };
        if matches!(change.operation, Operation::Delete | Operation::Truncate) {
            warn_of_row_security(&table);
        } else {
            self.tables.writers.add(database, self.store, &name, &record.original_topic)?;
        }
        // An older plan would leave out a null whose column has just been added.
        self.plans.retain(|it| it.plan.table.name != name || Rc::ptr_eq(&it.plan.table, &table));
        let plan = Rc::new(Plan::new(table, change, converter.dialect).map_err(Error::data)?);
        let until = self.tables.next_rename(&name, record.timestamp);
        self.plans.insert(0, Recent { first: record, until, plan: Rc::clone(&plan) });
        self.plans.truncate(PLANS_MAX);
        Ok(Some(plan))
    }
}

impl Recent<'_> {
    fn fits(&self, record: &SinkRecord, change: &Change<'_>) -> bool {
        record.topic == self.first.topic
            && record.original_topic == self.first.original_topic
            && record.timestamp <= self.until
            && self.plan.fits(change)
            && record.value_schema == self.first.value_schema
    }
}

pub(super) fn warn_of_row_security(table: &Table) {
    if table.has_row_security {
        warn_once(format!("row-level security may keep deleted rows in table {}: give the user BYPASSRLS", table.name));
    }
}
