//! The batch evaluation of a query.

use std::collections::BTreeMap;

use serde_json::Value;

use super::expected::{Evaluation, Expected, Identity, Witness, stream_row, table_row};
use super::expr::Expr;
use super::formats::Format;
use super::query::{Body, Extra, OVERSIZED, Query};
use super::rows::{self, Arrival, FUTURE, Origin, Record, Row, Topic};
use super::{aggregates, joins};

/// Returns the results that are allowed for these records, given the choices that the query has shown in `witness`.
pub(super) fn evaluate(query: &Query, records: &[Record], witness: &Witness) -> Expected {
    let mut skipped = BTreeMap::new();
    let inputs: Vec<Vec<Row>> =
        query.inputs.iter().map(|topic| read(query.has_windows(), topic, records, witness, &mut skipped)).collect();
    let streams = inputs.iter().zip(&query.inputs).filter(|(_, topic)| !topic.is_table);
    let streams: Vec<&Row> = streams.flat_map(|(rows, _)| rows).collect();
    let watermark = streams.iter().map(|row| row.time).max().unwrap_or(i64::MIN);
    let mut evaluation =
        Evaluation { query, witness, watermark, streams, expected: Expected { skipped, ..Expected::default() } };
    let rows = &inputs[0];
    match (&query.body, query.inputs[0].is_table) {
        (Body::Project { columns, .. }, true) => project_table(&mut evaluation, columns, rows),
        (Body::Project { partition_by, columns }, false) => {
            project_stream(&mut evaluation, partition_by.as_ref(), columns, rows);
        }
        (Body::Aggregate(aggregation), true) => aggregates::of_table(&mut evaluation, aggregation, rows),
        (Body::Aggregate(aggregation), false) => aggregates::of_stream(&mut evaluation, aggregation, rows),
        (Body::Join(join), true) => joins::two_tables(&mut evaluation, join, &inputs),
        (Body::Join(join), false) => match join.within {
            Some(within) => joins::two_streams(&mut evaluation, join, within, [rows, &inputs[1]]),
            None => joins::stream_and_table(&mut evaluation, join, &inputs),
        },
    }
    let expected = evaluation.expected;
    Expected { inputs, ..expected }
}

fn project_table(evaluation: &mut Evaluation<'_>, columns: &[Expr], rows: &[Row]) {
    for row in rows.iter().filter(|row| !row.is_tombstone()) {
        let is_written = evaluation.query.passes([Some(row), None]);
        evaluation.expected.count_updates(row.key.as_str().unwrap_or_default(), is_written.into());
    }
    for (key, row) in rows::latest(rows) {
        if evaluation.query.passes([Some(row), None]) {
            evaluation.expected.add(Identity::Key(key.to_owned(), None), table_row(key, columns, [Some(row), None]));
        }
    }
}

fn project_stream(evaluation: &mut Evaluation<'_>, partition_by: Option<&Expr>, columns: &[Expr], rows: &[Row]) {
    let by_id: BTreeMap<i64, &Row> = rows.iter().map(|row| (row.id(), row)).collect();
    evaluation.expected.misplaced = evaluation.witness.sequences.values().find_map(|ids| {
        let written: Vec<&Row> = ids.iter().filter_map(|id| by_id.get(id).copied()).collect();
        written.iter().enumerate().find_map(|(index, row)| {
            written[index..].iter().find(|later| later.precedes(row)).map(|later| [row.id(), later.id()])
        })
    });
    for row in rows {
        let pair = [Some(row), None];
        let key = partition_by.map_or_else(|| row.key.clone(), |key| key.evaluate(pair));
        if !row.is_tombstone() {
            match evaluation.query.extra {
                _ if !evaluation.query.passes(pair) => {}
                Extra::Padding if row.column("v") == OVERSIZED => evaluation.skip(row, "too_large"),
                Extra::Series => {
                    let Some(last) = row.column("w").as_i64().map(|w| w % 3) else { continue };
                    for item in last.min(0)..=last.max(0) {
                        let identity = Identity::Ids([Some(row.id()), Some(item)]);
                        evaluation.expected.add(identity, stream_row(key.clone(), columns, pair));
                    }
                }
                _ => evaluation.expected.add(Identity::of(pair), stream_row(key, columns, pair)),
            }
        } else if evaluation.query.filter.is_none() && !matches!(evaluation.query.extra, Extra::Series) {
            // As in ksqlDB, a query without a filter forwards a null value, with the new key if that can be computed.
            let key = if partition_by.is_none_or(Expr::uses_only_the_key) { key } else { Value::Null };
            let identity = Identity::Tombstone(key.as_str().map(str::to_owned), row.time);
            evaluation.expected.add(identity, BTreeMap::new());
        }
    }
}

/// Returns the rows of a topic merged by their stream times. Each record that gives no row is added to `skipped`.
fn read(
    has_windows: bool,
    topic: &Topic,
    records: &[Record],
    witness: &Witness,
    skipped: &mut BTreeMap<Origin, &'static str>,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for partition in 0..topic.partitions {
        let mut stream_time = i64::MIN;
        let mut arrival = Arrival::BeforeQuery;
        for record in records.iter().filter(|record| record.topic == topic.name && record.partition == partition) {
            let origin = (topic.name.clone(), partition, record.offset);
            arrival = arrival.max(record.arrival);
            if topic.is_table && record.key.is_none() {
                skipped.insert(origin, "null_key");
                continue;
            }
            let Some(value) = record.value.as_deref().map_or(Some(Value::Null), |bytes| topic.format.decode(bytes))
            else {
                skipped.insert(origin, "undecodable");
                continue;
            };
            let has_time_column = topic.format != Format::Json && !value.is_null();
            let time = if has_time_column { value["t"].as_i64() } else { Some(record.timestamp) };
            let Some(time) = time.filter(|time| *time >= 0 && (*time < FUTURE || !has_windows)) else {
                skipped.insert(origin, "invalid_time");
                continue;
            };
            if time < FUTURE {
                stream_time = stream_time.max(time);
            }
            // A derived record has the number of its cause, and is committed at any later time. But a join waits for
            // the query that writes its table.
            let number = witness.transactions.get(&origin).copied().filter(|number| *number != u64::MAX);
            let follows = number.unwrap_or(0);
            let transaction = if topic.is_derived && !topic.is_table { None } else { number };
            let key = record.key.as_deref().map(String::from_utf8_lossy).into();
            let is_added = topic.is_added(partition);
            rows.push(Row { origin, time, stream_time, arrival, is_added, transaction, follows, key, value });
        }
    }
    rows.sort_by_key(|row| row.stream_time);
    let sources = topic.source.iter().flat_map(|source| read(false, source, records, witness, &mut BTreeMap::new()));
    let sources: BTreeMap<i64, Row> = sources.map(|row| (row.id(), row)).collect();
    for row in &mut rows {
        if let Some(source) = row.value["id"].as_i64().and_then(|id| sources.get(&id)) {
            row.stream_time = source.stream_time;
            row.arrival = source.arrival.max(Arrival::Promptly);
            row.is_added = source.is_added;
        }
    }
    rows
}
