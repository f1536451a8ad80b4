//! Turns the records of one batch into rows, and adapts their tables on the way.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidelog_sdk::{Error, ErrorClass, Result, SinkRecord, Value};

use super::change::Change;
use super::convert::Converter;
use super::fit::Misfit;
use super::plan::Plan;
use super::schema::Schema;
use super::settings::{Operation, Settings};
use super::tables::Tables;
use super::write::Row;
use crate::database::{Database, Dialect};
use crate::warning::warn_once;

/// How many of the latest plans are tried for a record.
const PLANS_MAX: usize = 16;
/// A smaller batch is converted completely before it is sent.
const STREAMED_RECORDS_MIN: usize = 100;

/// The schemas of a key and a value.
type Schemas<'a> = [Option<&'a Schema>; 2];

pub(super) struct Planner<'a> {
    settings: &'a Settings,
    tables: &'a mut Tables,
    event_topics: &'a mut BTreeSet<Arc<str>>,
    /// Each plan with its topic.
    plans: Vec<(&'a str, Rc<Plan>)>,
    /// Whether a wrong setting would cause the last error for every record.
    pub(super) suspects_config: bool,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        tables: &'a mut Tables,
        event_topics: &'a mut BTreeSet<Arc<str>>,
    ) -> Self {
        Self { settings, tables, event_topics, plans: Vec::new(), suspects_config: false }
    }

    /// Commits the leading records that one `COPY` can insert, and returns their number. It converts each record while
    /// the database inserts the earlier ones. If the database refuses a row, it commits none.
    pub(super) fn copy_leading(
        &mut self,
        database: &mut dyn Database,
        mut records: impl ExactSizeIterator<Item = (&'a SinkRecord, Schemas<'a>)>,
    ) -> Result<usize> {
        let settings = self.settings;
        if records.len() < STREAMED_RECORDS_MIN || database.dialect() != Dialect::Postgres || settings.routes_by_source
        {
            return Ok(0);
        }
        let Some((first, schemas)) = records.next() else { return Ok(0) };
        let destination = settings.destination(&first.topic)?;
        let result = self.row(database, first, schemas).and_then(|row| {
            let Some(Row { plan, cells, .. }) = row.filter(|row| row.plan.operation == Operation::Insert) else {
                return Ok(0);
            };
            let Some(sql) = plan.copy() else { return Ok(0) };
            let rest = records.map_while(|(record, schemas)| {
                let change = Change::read(record, schemas, settings).ok()??;
                let converter = Converter { settings, dialect: Dialect::Postgres, is_event: change.is_event() };
                let fits = record.topic == first.topic && record.value != Value::Null && plan.fits(&change);
                fits.then(|| plan.cells(&change, &converter).ok())?.filter(|cells| plan.misfit(cells).is_none())
            });
            let mut count = 0;
            database.copy(&sql, &mut [cells].into_iter().chain(rest).inspect(|_| count += 1)).map(|()| count)
        });
        result.or_else(|error| match error.class() {
            ErrorClass::Data => Ok(0),
            _ => Err(error.context(destination)),
        })
    }

    /// Returns `None` if the record changes nothing.
    pub(super) fn row(
        &mut self,
        database: &mut dyn Database,
        record: &'a SinkRecord,
        schemas: Schemas<'a>,
    ) -> Result<Option<Row<'a>>> {
        let change = Change::read(record, schemas, self.settings).map_err(|unreadable| {
            self.suspects_config = unreadable.suggests_config;
            if unreadable.exposes_data { Error::config(unreadable.reason) } else { Error::data(unreadable.reason) }
        });
        let Some(change) = change? else { return Ok(None) };
        if change.is_event() && !self.event_topics.contains(&record.topic) {
            self.event_topics.insert(Arc::clone(&record.topic));
        }
        // After a restart, a tombstone can be the first record. Debezium marks it with headers.
        let is_marked = || record.headers.iter().any(|(name, _)| name.starts_with("__debezium."));
        let follows_event = record.value == Value::Null && (self.event_topics.contains(&record.topic) || is_marked());
        let is_event = change.is_event() || follows_event;
        let converter = Converter { settings: self.settings, dialect: database.dialect(), is_event };
        // Each further round has a wider column, or one column less to check.
        loop {
            self.suspects_config = true;
            let Some(plan) = self.plan(database, &record.topic, &change, &converter)? else { return Ok(None) };
            self.suspects_config = false;
            let cells = plan.cells(&change, &converter).map_err(Error::data)?;
            let Some((misfit, field, column)) = plan.misfit(&cells) else {
                return Ok(Some(Row { record, plan, cells }));
            };
            let table = &plan.table.name;
            if !self.tables.widen(database, table, column, &change.fields[field], &converter)? {
                if misfit == Misfit::Overflow {
                    return Ok(Some(Row { record, plan, cells }));
                }
                self.tables.report_rounding(table, column);
            }
            self.plans.retain(|(_, other)| other.table.name != *table);
        }
    }

    fn plan(
        &mut self,
        database: &mut dyn Database,
        topic: &'a str,
        change: &Change<'_>,
        converter: &Converter<'_>,
    ) -> Result<Option<Rc<Plan>>> {
        let table_name = || self.settings.table(topic, change.source);
        let routed = self.settings.routes_by_source.then(table_name).transpose()?;
        let fits = |plan: &Plan| routed.as_ref().is_none_or(|name| *name == plan.table.name) && plan.fits(change);
        if let Some((_, plan)) = self.plans.iter().find(|(own, plan)| *own == topic && fits(plan)) {
            return Ok(Some(Rc::clone(plan)));
        }
        let name = table_name()?;
        let Some(table) = self.tables.prepare(database, &name, change, converter)? else { return Ok(None) };
        if table.has_row_security && matches!(change.operation, Operation::Delete | Operation::Truncate) {
            warn_once(format!("row-level security may keep deleted rows in table {name}: give the user BYPASSRLS"));
        }
        // An older plan would leave out a null whose column has just been added.
        self.plans.retain(|(_, plan)| plan.table.name != name || Rc::ptr_eq(&plan.table, &table));
        let plan = Rc::new(Plan::new(table, change, converter.dialect, self.tables).map_err(Error::data)?);
        self.plans.insert(0, (topic, Rc::clone(&plan)));
        self.plans.truncate(PLANS_MAX);
        Ok(Some(plan))
    }
}
