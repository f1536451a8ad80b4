//! Computes the columns of the result, and turns them into records or rows for a client.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::reader::column_time;
use super::records::{Header, OutputRecord, Problem, ResultRow, payload_size};
use super::stamper::Stamper;
use super::watermark::{Origin, SourcePartition, Times};
use super::work::{Outcome, Work};
use crate::error::DataError;
use crate::evaluate::evaluate;
use crate::expr::Expr;
use crate::format::{CodecError, Encoder, Part, Registry};
use crate::limits::LARGE_RESULT_BYTES;
use crate::plan::{Client, JoinMethod, Plan, Target};
use crate::source::Source;
use crate::value::Value;

/// The size of the buffers that the keys and values of several records share.
const BUFFER_BYTES: usize = 64 * 1024;
/// The size of the deferred updates at which they are written before the step ends.
const DEFERRED_BYTES_MAX: usize = 16 * 1024 * 1024;

pub(super) struct Sink {
    columns: Vec<Expr>,
    /// For each column, whether it is computed for a tombstone.
    is_in_tombstone: Vec<bool>,
    values: Vec<Value>,
    destination: Destination,
}

enum Destination {
    Topic(Box<Topic>),
    Client(Rows),
}

struct Topic {
    source: Source,
    window: Option<[Expr; 2]>,
    key_count: usize,
    /// Whether PARTITION BY builds a key of several columns. That is not null even if they all are.
    has_new_keys: bool,
    /// Whether NULL is a key like any other.
    has_null_keys: bool,
    /// The position of the timestamp column among the keys and values.
    time_position: Option<usize>,
    encoders: Option<[Encoder; 2]>,
    record_bytes: usize,
    scratch: Vec<u8>,
    buffer: BytesMut,
    /// For a table without an aggregation, the position of each key in the records of the step.
    positions: Option<BTreeMap<Bytes, usize>>,
    /// Whether a result can repeat a stored row, and so be much larger than the record that has caused it.
    repeats_rows: bool,
    /// Whether one of `positions` has a large record.
    has_large_records: bool,
    /// By position, the updates that replace large records when the step ends. An earlier update of a key is encoded
    /// only if all later ones are skipped.
    deferred: Vec<Vec<Update>>,
    deferred_bytes: usize,
    /// For a stream that passes its watermarks on.
    stamper: Option<Stamper>,
    /// With a timestamp column, the largest time of the results of each partition of the input.
    stream_times: Vec<i64>,
}

/// A result that has not been encoded.
struct Update {
    values: Vec<Value>,
    envelope: Envelope,
    headers: Vec<Header>,
    /// The topic, partition and offset of the record that has caused it.
    origin: Option<(String, u32, i64)>,
}

/// Why a result has no record.
struct Skipped {
    problem: Problem,
    message: String,
}

/// The parts of a result besides its columns and headers.
#[derive(Clone, Copy)]
struct Envelope {
    timestamp: i64,
    bounds: Option<[i64; 2]>,
    is_tombstone: bool,
}

struct Rows {
    client: Client,
    returned: u64,
    /// With ORDER BY, the best rows so far, each after its sort keys.
    best: Vec<(Vec<Value>, Vec<Value>)>,
}

/// Returns whether `keys` are the columns of the first input's key, or the key of a lookup by those.
fn keeps_key(plan: &Plan, keys: &[Expr], own_keys: &[Option<usize>]) -> bool {
    let is_own = |keys: &[Expr]| keys.iter().map(Expr::as_column).eq(own_keys.iter().copied());
    is_own(keys)
        || matches!(&plan.joins[..], [only] if only.method == JoinMethod::StreamTable && is_own(&only.left_keys))
}

impl Sink {
    pub(super) fn new(plan: &Plan, record_bytes: usize) -> Self {
        let source = match &plan.output.target {
            Target::Topic(source) => source,
            Target::Client(client) => {
                let destination = Destination::Client(Rows { client: client.clone(), returned: 0, best: Vec::new() });
                return Self {
                    columns: plan.output.columns.clone(),
                    is_in_tombstone: client.is_key.clone(),
                    values: Vec::new(),
                    destination,
                };
            }
        };
        let order = [source.positions(Part::Key), source.positions(Part::Value)].concat();
        let columns: Vec<Expr> = order.iter().map(|position| plan.output.columns[*position].clone()).collect();
        let key_count = source.positions(Part::Key).len();
        // The new key of a stream's record without a value is known only if it depends on nothing but the old key.
        let input = &plan.inputs[0];
        let own_keys = input.source.positions(Part::Key).into_iter().map(|it| input.columns.binary_search(&it).ok());
        let own_keys: Vec<Option<usize>> = own_keys.collect();
        let is_known = |(index, key): (usize, &Expr)| {
            index < key_count && (source.is_table() || key.columns().iter().all(|it| own_keys.contains(&Some(*it))))
        };
        let has_new_keys = !keeps_key(plan, &columns[..key_count], &own_keys);
        // The rows of a join of streams have no stream time that a timestamp column could follow.
        let is_mixed = plan.has_windows();
        let passes_times =
            !(source.is_table() || plan.options.omits_watermarks || is_mixed && source.timestamp.is_some());
        let topic = Topic {
            has_new_keys: key_count > 1 && !columns[..key_count].iter().map(Expr::as_column).eq(own_keys.clone()),
            has_null_keys: source.is_table() && plan.options.semantics.null_groups,
            stamper: passes_times.then(|| Stamper { has_new_keys, is_mixed, stream_times: Vec::new(), record_bytes }),
            stream_times: Vec::new(),
            source: Source::clone(source),
            window: plan.output.window.clone(),
            time_position: source.timestamp.as_ref().and_then(|time| order.iter().position(|it| *it == time.column)),
            encoders: None,
            scratch: Vec::new(),
            buffer: BytesMut::new(),
            positions: (source.is_table() && plan.aggregation.is_none()).then(BTreeMap::new),
            repeats_rows: plan.aggregation.is_some() || !plan.joins.is_empty(),
            has_large_records: false,
            deferred: Vec::new(),
            deferred_bytes: 0,
            key_count,
            record_bytes,
        };
        let is_in_tombstone = columns.iter().enumerate().map(is_known).collect();
        Self { columns, is_in_tombstone, values: Vec::new(), destination: Destination::Topic(Box::new(topic)) }
    }

    /// Gets the schemas of the output. It must have succeeded before the first row.
    pub(super) fn prepare(&mut self, registry: &mut dyn Registry) -> Result<(), CodecError> {
        if let Destination::Topic(topic) = &mut self.destination
            && topic.encoders.is_none()
        {
            let source = &topic.source;
            let mut encoder = |part: Part| {
                Encoder::new(source.format(part), source.fields(part), &part.subject(&source.topic), registry)
                    .map(Encoder::keeping_nulls)
            };
            topic.encoders = Some([encoder(Part::Key)?, encoder(Part::Value)?]);
        }
        Ok(())
    }

    pub(super) fn emit(&mut self, row: &[Value], time: i64, is_tombstone: bool, work: &mut Work<'_>) -> Outcome {
        self.values.clear();
        for (column, is_in_tombstone) in self.columns.iter().zip(&self.is_in_tombstone) {
            self.values.push(if is_tombstone && !is_in_tombstone {
                Value::Null
            } else {
                evaluate(column, row, work.cx)
            });
        }
        let outcome = match &mut self.destination {
            Destination::Topic(topic) => topic.write(&self.values, row, time, is_tombstone, work),
            Destination::Client(rows) => rows.add(self.values.clone(), row, is_tombstone, work),
        };
        // The next record would have to copy a state that is still shared.
        self.values.clear();
        outcome
    }

    pub(super) fn stamper(&mut self) -> Option<&mut Stamper> {
        if let Destination::Topic(topic) = &mut self.destination { topic.stamper.as_mut() } else { None }
    }

    /// Returns whether a client has got all rows of its LIMIT.
    pub(super) fn is_done(&self) -> bool {
        matches!(&self.destination, Destination::Client(rows) if rows.is_done())
    }

    /// Returns the sorted rows of a pull query whose input has ended.
    pub(super) fn finish(&mut self, work: &mut Work<'_>) {
        if let Destination::Client(rows) = &mut self.destination {
            rows.keep_best();
            work.step.rows.extend(rows.best.drain(..).map(|(_, values)| ResultRow { values, is_tombstone: false }));
        }
    }

    pub(super) fn end_step(&mut self, work: &mut Work<'_>) -> Outcome {
        let Destination::Topic(topic) = &mut self.destination else { return Ok(()) };
        topic.positions.iter_mut().for_each(BTreeMap::clear);
        topic.has_large_records = false;
        topic.write_deferred(work)
    }
}

fn is_large(record: &OutputRecord) -> bool {
    record.value.as_ref().is_some_and(|value| value.len() >= LARGE_RESULT_BYTES)
}

impl Topic {
    fn write(
        &mut self,
        values: &[Value],
        row: &[Value],
        mut time: i64,
        is_tombstone: bool,
        work: &mut Work<'_>,
    ) -> Outcome {
        if let Some((position, timestamp)) = self.time_position.zip(self.source.timestamp.as_ref())
            && !is_tombstone
        {
            time = match column_time(&values[position], timestamp, work.cx) {
                Ok(time @ 0..) => time,
                // Skipping the result would keep the key's former row.
                _ if self.source.is_table() && self.source.value_format.is_exact => time,
                Ok(time) => {
                    return work.skip(Problem::InvalidTime, format!("the time {time} of the result is before 1970"));
                }
                Err(error) => return work.skip(Problem::InvalidTime, format!("the result has no time: {error}")),
            };
        }
        let bounds =
            self.window.as_ref().map(|bounds| bounds.each_ref().map(|bound| evaluate(bound, row, work.cx).as_i64()));
        let envelope = Envelope { timestamp: work.limit.apply(time), bounds, is_tombstone };
        let merges = work.merges_updates();
        if merges && let Some(position) = self.find_large_record(values, envelope, &work.step.records) {
            return self.defer(position, values, envelope, work);
        }
        let mut record = match self.record(values, envelope, &work.headers) {
            Ok(record) => record,
            Err(skipped) => return self.skip(work.owned_origin(), skipped, work),
        };
        let size = payload_size(&record.key, &record.value, &record.headers);
        // The row of a snapshot advances no time, here or in its readers.
        if self.stamper.is_some() && !work.is_snapshot() {
            record.origin = Some((self.origin(record.timestamp, work), work.source));
        }
        let records = &mut work.step.records;
        let position = match (&mut self.positions, &record.key) {
            (_, None) if self.source.is_table() => return work.skip(Problem::NullKey, "the key of the result is NULL"),
            (Some(positions), Some(key)) if merges => {
                self.has_large_records |= self.repeats_rows && is_large(&record);
                *positions.entry(key.clone()).or_insert(records.len())
            }
            _ => records.len(),
        };
        match records.get_mut(position) {
            Some(earlier) => {
                *earlier = record;
                *work.has_merged = true;
            }
            None => records.push(record),
        }
        if self.repeats_rows {
            work.count_result(size);
        }
        work.count_output(size + 64)
    }

    /// Returns the position of the large record in this step that a result replaces, if there is one.
    fn find_large_record(&mut self, values: &[Value], envelope: Envelope, records: &[OutputRecord]) -> Option<usize> {
        if !self.has_large_records {
            return None;
        }
        // A tombstone has only the key.
        let key = self.encode(values, Envelope { is_tombstone: true, ..envelope }).ok()?.key?;
        let position = *self.positions.as_ref()?.get(&key)?;
        is_large(&records[position]).then_some(position)
    }

    fn defer(&mut self, position: usize, values: &[Value], envelope: Envelope, work: &mut Work<'_>) -> Outcome {
        let headers = work.headers.clone();
        self.deferred_bytes +=
            size_of::<Update>() + values.iter().map(Value::size).sum::<usize>() + payload_size(&None, &None, &headers);
        self.deferred.resize_with(work.step.records.len(), Vec::new);
        self.deferred[position].push(Update {
            values: values.to_vec(),
            envelope,
            headers,
            origin: work.owned_origin(),
        });
        *work.has_merged = true;
        if self.deferred_bytes < DEFERRED_BYTES_MAX { Ok(()) } else { self.write_deferred(work) }
    }

    /// Writes the last valid update of each key, and reports the updates after it in their order.
    fn write_deferred(&mut self, work: &mut Work<'_>) -> Outcome {
        self.deferred_bytes = 0;
        for (position, mut updates) in std::mem::take(&mut self.deferred).into_iter().enumerate() {
            let mut errors = Vec::new();
            while let Some(update) = updates.pop() {
                match self.record(&update.values, update.envelope, &update.headers) {
                    Ok(record) => {
                        work.step.records[position] = record;
                        break;
                    }
                    Err(skipped) => errors.push((update.origin, skipped)),
                }
            }
            while let Some((origin, skipped)) = errors.pop() {
                self.skip(origin, skipped, work)?;
            }
        }
        Ok(())
    }

    fn skip(&self, origin: Option<(String, u32, i64)>, skipped: Skipped, work: &mut Work<'_>) -> Outcome {
        // A table would keep the row that the result replaces.
        if skipped.problem == Problem::TooLarge && self.source.is_table() {
            let hint = "Raise max.message.bytes of the table's topic and of the query's results topic, and RESUME it";
            work.refuse_loss(origin.clone(), skipped.problem, skipped.message.clone(), hint)?;
        }
        work.skip_at(origin, skipped.problem, skipped.message)
    }

    fn record(&mut self, values: &[Value], envelope: Envelope, headers: &[Header]) -> Result<OutputRecord, Skipped> {
        let mut record = self.encode(values, envelope).map_err(|error| Skipped {
            problem: Problem::Unencodable,
            message: format!("cannot encode the result: {error}"),
        })?;
        // The schema ids of the input do not describe the output.
        let is_kept = |name: &str| name != Part::Key.header() && name != Part::Value.header();
        record.headers.extend(headers.iter().filter(|(name, _)| is_kept(name)).cloned());
        let size = payload_size(&record.key, &record.value, &record.headers);
        if size > self.record_bytes {
            let message = format!("the result has {size} bytes, and the topic allows {}", self.record_bytes);
            return Err(Skipped { problem: Problem::TooLarge, message });
        }
        Ok(record)
    }

    /// Returns the query's times in the terms of the result's time, which a timestamp column may have replaced.
    fn origin(&mut self, time: i64, work: &Work<'_>) -> Origin {
        let active = |times: Times| times.active.unwrap_or(times.largest);
        if self.time_position.is_none() {
            return Origin { stream_time: work.stream_time, least: work.times.least, active: active(*work.times) };
        }
        let Some(SourcePartition { index, count }) = work.source else {
            return Origin { stream_time: i64::MIN, least: time, active: time };
        };
        self.stream_times.resize(count as usize, i64::MIN);
        let stream_time = &mut self.stream_times[index as usize];
        *stream_time = time.max(*stream_time);
        let stream_time = *stream_time;
        let least = self.stream_times.iter().copied().min().unwrap_or(i64::MIN);
        Origin { stream_time, least, active: active(work.times.shifted(stream_time.saturating_sub(work.stream_time))) }
    }

    fn encode(&mut self, values: &[Value], envelope: Envelope) -> Result<OutputRecord, DataError> {
        let Envelope { timestamp, bounds, is_tombstone } = envelope;
        let [key_encoder, value_encoder] =
            self.encoders.as_ref().ok_or_else(|| DataError::new("its schema is not known"))?;
        let (keys, values) = values.split_at(self.key_count);
        self.scratch.clear();
        let has_key = if self.has_null_keys {
            key_encoder.write(keys, &mut self.scratch).map(|()| true)?
        } else {
            (self.has_new_keys || !keys.iter().all(Value::is_null)) && key_encoder.encode(keys, &mut self.scratch)?
        };
        let own_bytes = self.scratch.len();
        if let (true, Some(window), Some(bounds)) = (has_key, self.source.window, bounds) {
            window.write(bounds, &mut self.scratch);
        }
        let key_bytes = self.scratch.len();
        let has_value = !is_tombstone && value_encoder.encode(values, &mut self.scratch)?;
        if self.buffer.capacity() < self.scratch.len() {
            self.buffer = BytesMut::with_capacity(BUFFER_BYTES.max(self.scratch.len()));
        }
        self.buffer.extend_from_slice(&self.scratch);
        let key = has_key.then(|| self.buffer.split_to(key_bytes).freeze());
        let value = has_value.then(|| self.buffer.split().freeze());
        Ok(OutputRecord {
            timestamp,
            key,
            value,
            headers: Vec::new(),
            window_bytes: key_bytes - own_bytes,
            origin: None,
        })
    }
}

impl Rows {
    fn is_done(&self) -> bool {
        self.client.limit.is_some_and(|limit| self.returned >= limit)
    }

    fn add(&mut self, values: Vec<Value>, row: &[Value], is_tombstone: bool, work: &mut Work<'_>) -> Outcome {
        if !self.client.order.is_empty() {
            self.best.push((self.client.order.iter().map(|(by, _)| evaluate(by, row, work.cx)).collect(), values));
            if self.best.len() as u64 > 2 * self.client.limit.unwrap_or(0) {
                self.keep_best();
            }
        } else if !self.is_done() {
            self.returned += 1;
            let size = values.iter().map(Value::size).sum();
            work.count_result(size);
            work.count_output(size)?;
            work.step.rows.push(ResultRow { values, is_tombstone });
        }
        Ok(())
    }

    /// NULL comes last in both directions.
    fn keep_best(&mut self) {
        let order = |(a, _): &(Vec<Value>, _), (b, _): &(Vec<Value>, _)| {
            let each = a.iter().zip(b).zip(&self.client.order).map(|((a, b), (_, is_descending))| {
                a.is_null().cmp(&b.is_null()).then_with(|| if *is_descending { b.cmp(a) } else { a.cmp(b) })
            });
            each.fold(Ordering::Equal, Ordering::then)
        };
        self.best.sort_by(order);
        self.best.truncate(self.client.limit.unwrap_or(0).try_into().unwrap_or(usize::MAX));
    }
}
