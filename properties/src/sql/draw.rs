//! Draws queries and their records.
//!
//! Every input has the key `k` and the columns `g`, `v` and `w`. Keys and the values of `g` come from the same few
//! strings, so that groups have several rows and joins have matches.

use std::ops::Range;

use serde_json::{Value, json};
use tidelog_protocol::rng::Rng;

use super::expr::Expr;
use super::formats::Format;
use super::formulas::{self, Formulas};
use super::query::{Aggregation, Body, Extra, Join, Query, Window};
use super::rows::{FUTURE, Record, Topic};

/// The most milliseconds by which a record is out of order.
const DISORDER_MAX: i64 = 400;
const STREAM_FUNCTIONS: [&str; 8] =
    ["COUNT", "SUM", "MIN", "MAX", "COUNT_DISTINCT", "TOPK", "EARLIEST_BY_OFFSET", "LATEST_BY_OFFSET"];
/// Those that can subtract a row.
const TABLE_FUNCTIONS: [&str; 2] = ["COUNT", "SUM"];
/// The further functions of queries with shared inputs. The first two can subtract a row.
const MORE_FUNCTIONS: [&str; 3] = ["AVG", "HISTOGRAM", "TOPKDISTINCT"];
/// The kind of a join of tables that always has a foreign key, and is usually an inner join.
pub(super) const FOREIGN_KEY: &str = "foreign-key";
/// The number of formulas in an extended query.
const FORMULAS: usize = 6;

pub(super) struct Drawer {
    rng: Rng,
    /// The number of inputs that expressions may use.
    inputs: u64,
    /// The two streams and two tables that all queries read. Without them, each query has its own inputs.
    shared: Vec<Topic>,
    /// Whether to draw foreign keys, unbuffered queries, times in the future, and tables that gain a partition. Without
    /// it, a seed gives the cases that saved runs of the simulator expect.
    is_varied: bool,
    /// Whether to draw formulas, formats and an [`Extra`], for the same reason.
    is_extended: bool,
    /// Two in this many values of a column are NULL.
    null_odds: u64,
    /// The results of earlier queries, which may replace a shared stream and a shared table.
    relays: [Option<Topic>; 2],
}

impl Drawer {
    pub(super) fn new(seed: u64, is_varied: bool) -> Self {
        let rng = Rng::stream(seed, &[1]);
        Self { rng, inputs: 1, shared: Vec::new(), is_varied, is_extended: false, null_odds: 20, relays: [None, None] }
    }

    pub(super) fn extended(seed: u64) -> Self {
        let mut drawer = Self { is_extended: true, ..Self::new(seed, true) };
        drawer.null_odds = drawer.pick(&[6, 10, 20]);
        drawer
    }

    /// Makes the following queries share their inputs, and returns those.
    pub(super) fn share_inputs(&mut self, name: &str) -> Vec<Topic> {
        for (index, choices) in [[1, 2, 3], [2, 2, 3], [1, 2, 2], [1, 1, 2]].iter().enumerate() {
            let is_growing_table = self.is_varied && index == 3;
            let partitions = self.pick(choices) + u32::from(is_growing_table);
            let grows = index == 1 || is_growing_table;
            self.shared.push(Topic {
                name: format!("{name}_in{index}"),
                partitions,
                is_table: index >= 2,
                is_derived: false,
                grows,
                format: Format::Json,
                source: None,
            });
        }
        if self.is_extended {
            self.shared[0].format = [Format::Json, Format::Delimited, Format::Protobuf][self.rng.below(3) as usize];
            self.shared.push(Topic { name: format!("{name}_in4"), ..self.shared[2].clone() });
        }
        self.shared.clone()
    }

    /// May return a query that writes `output` for the following queries. It copies the first shared table, or gives
    /// the second shared stream a new key.
    pub(super) fn relay(&mut self, output: String, is_table: bool) -> Option<Query> {
        if !self.is_varied || self.percent(if is_table { 50 } else { 30 }) {
            return None;
        }
        let partitions = self.pick(&[1, 2]);
        let input = self.shared[1 + usize::from(is_table)].clone();
        let source = (!is_table).then(|| Box::new(input.clone()));
        self.relays[usize::from(is_table)] =
            Some(Topic { name: output, partitions, is_derived: true, grows: false, source, ..input.clone() });
        let key = Expr::Call("COALESCE", vec![Expr::Column(0, "g"), Expr::Column(0, "k")]);
        let body = Body::Project { partition_by: (!is_table).then_some(key), columns: self.columns() };
        let inputs = vec![input];
        Some(Query { inputs, filter: None, body, is_unbuffered: is_table, is_relay: true, extra: Extra::None })
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.rng.below(items.len() as u64) as usize]
    }

    fn between(&mut self, low: i64, high: i64) -> i64 {
        low + self.rng.below((high - low + 1).unsigned_abs()).cast_signed()
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    fn column(&mut self, names: &[&'static str]) -> Expr {
        Expr::Column(self.rng.below(self.inputs) as usize, self.pick(names))
    }

    fn number(&mut self, depth: u32) -> Expr {
        match if depth == 0 { 0 } else { self.rng.below(8) } {
            0..=2 => self.column(&["v", "w"]),
            3 => Expr::Call("ABS", vec![self.number(depth - 1)]),
            4 => Expr::Call("COALESCE", vec![self.number(depth - 1), self.operand(0)]),
            5 => Expr::Call("CASE", vec![self.condition(depth - 1), self.number(depth - 1), self.operand(0)]),
            _ => {
                let operator = self.pick(&["+", "-", "*", "/", "%"]);
                Expr::Binary(operator, Box::new([self.number(depth - 1), self.operand(depth - 1)]))
            }
        }
    }

    fn operand(&mut self, depth: u32) -> Expr {
        if self.percent(50) { Expr::Literal(self.between(1, 9)) } else { self.number(depth) }
    }

    fn text(&mut self) -> Expr {
        let column = self.column(&["k", "g"]);
        match self.rng.below(6) {
            0 => Expr::Call("UCASE", vec![column]),
            1 => Expr::Call("CONCAT", vec![column, self.column(&["g"])]),
            _ => column,
        }
    }

    fn condition(&mut self, depth: u32) -> Expr {
        match if depth == 0 { 0 } else { self.rng.below(8) } {
            0..=2 => Expr::Binary(self.pick(&["<", ">=", ">="]), Box::new([self.number(depth), self.operand(0)])),
            3 => Expr::Call("NOT", vec![Expr::Call("IS NULL", vec![self.column(&["g", "v", "w"])])]),
            4 => Expr::Call("NOT", vec![Expr::Binary("=", Box::new([self.text(), self.column(&["g"])]))]),
            5 => Expr::Call("NOT", vec![self.condition(depth - 1)]),
            _ => {
                let operator = self.pick(&["AND", "OR", "OR"]);
                Expr::Binary(operator, Box::new([self.condition(depth - 1), self.condition(depth - 1)]))
            }
        }
    }

    fn columns(&mut self) -> Vec<Expr> {
        let mut columns: Vec<Expr> = (0..self.inputs as usize).map(|input| Expr::Column(input, "v")).collect();
        columns.push(self.number(2));
        if self.percent(50) {
            columns.push(Expr::Call("AS_VALUE", vec![self.text()]));
        }
        for _ in 0..if self.is_extended { FORMULAS } else { 0 } {
            columns.push(self.formula());
        }
        columns
    }

    /// Returns one of the formulas in `groups`, each as often as the others, and the name of what it equals.
    fn pick_formula(&mut self, groups: &[Formulas]) -> (&'static str, &'static str) {
        let mut index = self.rng.below(groups.iter().map(|(_, formulas)| formulas.len() as u64).sum()) as usize;
        for (name, formulas) in groups {
            if let Some(formula) = formulas.get(index) {
                return (name, formula);
            }
            index -= formulas.len();
        }
        unreachable!("the index is less than the number of formulas")
    }

    fn formula(&mut self) -> Expr {
        let choice = self.rng.below(10);
        let [first, second] =
            if choice < 2 { [self.column(&["k", "g"]), Expr::Literal(0)] } else { [self.number(1), self.number(0)] };
        let (groups, result): (&[Formulas], _) = match choice {
            0 | 1 => (&[("AS_VALUE", formulas::SAME_TEXT)], "STRING"),
            2 => (&formulas::CONDITIONS, "BOOLEAN"),
            _ => (&formulas::NUMBERS, "BIGINT"),
        };
        let (name, formula) = self.pick_formula(groups);
        let text = format!("CAST({} AS {result})", formulas::fill(formula, &first, &second));
        let equal = if name.len() == 1 {
            Expr::Binary(name, Box::new([first, second]))
        } else {
            Expr::Call(name, vec![first, second])
        };
        Expr::Formula(text, Box::new(equal))
    }

    /// Draws the further part of an extended query, and adds the input that it needs.
    fn extra(&mut self, body: &Body, inputs: &mut Vec<Topic>) -> Extra {
        let is_table = inputs[0].is_table;
        match body {
            _ if !self.is_extended => Extra::None,
            Body::Project { partition_by: None, .. } if !is_table && self.percent(70) => Extra::Series,
            Body::Project { .. } if !is_table => Extra::Padding,
            Body::Aggregate(Aggregation { window: Some(_), .. }) if self.percent(50) => Extra::Bounds,
            Body::Join(join) if inputs[1].is_table && !join.keeps_unmatched(1) && self.percent(45) => {
                inputs.push(self.shared[4].clone());
                let is_inner = self.percent(50);
                let keys = [Expr::Column(0, "k"), Expr::Column(0, "g"), Expr::Column(1, "g")];
                // Otherwise it would depend on the order of the inputs whether a record is skipped for its NULL key.
                let key = if is_inner && !is_table { &join.keys[0] } else { &keys[self.rng.below(3) as usize] };
                Extra::Lookup { key: key.clone(), is_inner }
            }
            _ => Extra::None,
        }
    }

    pub(super) fn query(&mut self, kind: &str, name: &str) -> Query {
        let tables: &[bool] = match kind {
            "table" | "table-aggregate" => &[true],
            "stream-table" => &[false, true],
            "stream-stream" => &[false, false],
            "table-table" | FOREIGN_KEY => &[true, true],
            _ => &[false],
        };
        self.inputs = tables.len() as u64;
        let mut inputs = Vec::new();
        let first = if self.shared.is_empty() { 0 } else { self.pick(&[0, 1]) };
        for (index, is_table) in tables.iter().enumerate() {
            let partitions = self.pick(&[1, 2, 2, 3, 3, 4]);
            let own = Topic {
                name: format!("{name}_in{index}"),
                partitions,
                is_table: *is_table,
                is_derived: false,
                grows: false,
                format: Format::Json,
                source: None,
            };
            inputs.push(self.shared.get(2 * usize::from(*is_table) + (first + index) % 2).cloned().unwrap_or(own));
        }
        if let Some(relay) = self.relays[1].clone()
            && kind == "stream-table"
        {
            inputs[1] = relay;
        }
        if let Some(relay) = self.relays[0].clone()
            && !tables[0]
            && self.percent(35)
        {
            inputs[0] = relay;
        }
        let is_unbuffered = self.is_varied && self.percent(40);
        let filter = self.percent(40).then(|| self.condition(2));
        let body = match kind {
            "stream" => Body::Project { partition_by: self.percent(50).then(|| self.text()), columns: self.columns() },
            "table" => Body::Project { partition_by: None, columns: self.columns() },
            _ if tables.len() == 2 => Body::Join(self.join(tables, kind == FOREIGN_KEY)),
            _ => Body::Aggregate(self.aggregation(kind, is_unbuffered)),
        };
        let extra = self.extra(&body, &mut inputs);
        Query { inputs, filter, body, is_unbuffered, is_relay: false, extra }
    }

    fn aggregation(&mut self, kind: &str, is_unbuffered: bool) -> Aggregation {
        let functions: &[&str] = if kind == "table-aggregate" { &TABLE_FUNCTIONS } else { &STREAM_FUNCTIONS };
        let mut calls = vec![("SUM", Expr::Column(0, "v"))];
        if self.shared.is_empty() {
            for _ in 0..self.rng.below(4) {
                calls.push((self.pick(functions), self.number(1)));
            }
        } else {
            for function in functions.iter().chain(MORE_FUNCTIONS.iter().take(functions.len())) {
                calls.push((function, if *function == "HISTOGRAM" { self.column(&["g"]) } else { self.number(1) }));
            }
        }
        for _ in 0..if self.is_extended { FORMULAS / 2 } else { 0 } {
            let count = if kind == "table-aggregate" { formulas::TABLE_AGGREGATES } else { formulas::AGGREGATES.len() };
            let (function, formula) = self.pick_formula(&formulas::AGGREGATES[..count]);
            let argument = self.number(1);
            let text = format!("CAST({} AS BIGINT)", formulas::fill(formula, &argument, &argument));
            calls.push((function, Expr::Formula(text, Box::new(argument))));
        }
        let advance = self.pick(&[20, 35, 50]);
        let window = match kind {
            "tumbling" => Some(Window::Time { size: 2 * advance, advance: 2 * advance }),
            "hopping" => Some(Window::Time { size: advance + self.pick(&[10, 50, 70]), advance }),
            "session" => Some(Window::Session { gap: self.pick(&[10, 25, 50]) }),
            _ => None,
        };
        let has_large_groups = kind == "aggregate" && self.shared.is_empty();
        let limit = if has_large_groups { self.pick(&[5, 15, 25]) } else { self.pick(&[2, 3]) };
        // With HAVING, the number of updates of these would depend on the order of the partitions.
        let is_counted = is_unbuffered && matches!(kind, "session" | "table-aggregate");
        // A row can merge two sessions only while both are open.
        let grace_scale = if kind == "session" && self.is_extended { DISORDER_MAX / 100 } else { 1 };
        Aggregation {
            key: self.text(),
            having: (self.percent(30) && !is_counted).then(|| (self.pick(&["<", ">="]), limit)),
            grace: grace_scale * self.pick(&[0, 10, 40, 100]),
            is_final: window.is_some() && self.percent(50),
            calls,
            window,
        }
    }

    fn join(&mut self, tables: &[bool], needs_foreign_key: bool) -> Join {
        let share = if self.is_extended { 20 } else { 60 };
        let has_foreign_key = needs_foreign_key || self.is_varied && tables[0] && self.percent(share);
        let is_symmetric = tables[0] == tables[1] && !has_foreign_key;
        let kinds: &[&str] = if is_symmetric {
            &["INNER", "LEFT", "RIGHT", "FULL"]
        } else if needs_foreign_key {
            &["INNER", "INNER", "LEFT"]
        } else {
            &["INNER", "LEFT"]
        };
        let mut keys =
            [0, 1].map(|input| Expr::Column(input, if tables[input] { "k" } else { self.pick(&["k", "g"]) }));
        if has_foreign_key {
            keys[0] = Expr::Column(0, "g");
        }
        let within = (!tables[1]).then(|| [self.pick(&[0, 15, 40]), self.pick(&[0, 15, 40])]);
        let grace = (within.is_some() && self.percent(80)).then(|| self.pick(&[0, 10, 40, 100]));
        Join { kind: self.pick(kinds), keys, within, grace, columns: self.columns() }
    }

    /// Returns records whose times rise by about 10 ms, with some disorder. Inputs that do not grow may have times in
    /// the future.
    pub(super) fn records(&mut self, inputs: &[Topic], start: i64, count: usize) -> Vec<Record> {
        let keys = self.pick(&[2, 4, 8]);
        let jitter = self.pick(&[0, 10, 30]) * if self.is_extended { 3 } else { 1 };
        let mut time = start + DISORDER_MAX;
        let is_shared = !self.shared.is_empty();
        // Only the last value of a key is checked, so the keys move on before later records can hide a wrong value.
        let records_per_key = if is_shared { self.pick(&[6, 12, 24]) } else { usize::MAX };
        // Multiples of 5 often fall exactly on the bounds of windows.
        let steps = if is_shared { [0, 0, 0, 0, 1, 4, 5, 10] } else { [0, 1, 4, 5, 5, 10, 15, 40] };
        let has_future = self.is_varied && self.percent(40);
        let mut grown_at = time;
        // The latest time of each input that is not in the future.
        let mut latest = [None; 5];
        let mut records: Vec<Record> = Vec::new();
        for index in 0..count {
            time += self.pick(&steps);
            let delay = if self.percent(8) { self.between(0, DISORDER_MAX) } else { self.between(0, jitter) };
            let input = self.rng.below(inputs.len() as u64) as usize;
            let topic = &inputs[input];
            let oldest = (index / records_per_key) as u64;
            let keys = if is_shared && self.percent(10) { 0..oldest + keys } else { oldest..oldest + keys };
            let key = keys.start + self.rng.below(keys.end - keys.start);
            let partitions = topic.partitions - u32::from(topic.grows && index < count / 2);
            let partition = if topic.is_table { key } else { self.rng.below(12) } as u32 % partitions;
            let previous = records.iter().rfind(|record| record.topic == topic.name && record.partition == partition);
            let mut timestamp = time - delay;
            if is_shared && index >= count * 9 / 10 {
                timestamp = latest[input].unwrap_or(time) - self.between(0, DISORDER_MAX / 2);
            }
            // A key of a table has a last value only if its records in a new partition are later than its other ones.
            if index < count / 2 {
                grown_at = time + 1;
            } else if topic.grows && topic.is_table {
                timestamp = timestamp.max(grown_at);
            }
            let offset = previous.map_or(0, |record| record.offset + 1);
            let key = self.percent(95).then(|| format!("k{key}").into_bytes());
            let row = self.row(keys, topic.is_table);
            // The time of a null value identifies it in the output.
            if has_future && !topic.grows && row.is_some() && self.percent(3) {
                timestamp += FUTURE;
            } else {
                latest[input] = latest[input].max(Some(timestamp));
            }
            let value = row.map(|row| match row {
                Err(undecodable) => undecodable.into(),
                Ok(row) if topic.format == Format::Json => topic.format.encode(&row),
                Ok(mut row) => {
                    row["t"] = match self.rng.below(40) {
                        0 => Value::Null,
                        1 => (-1).into(),
                        _ => timestamp.into(),
                    };
                    // A query that used the time of the record would find it to be the oldest.
                    timestamp = start;
                    topic.format.encode(&row)
                }
            });
            records.push(Record {
                topic: topic.name.clone(),
                partition,
                offset,
                timestamp,
                key,
                value,
                ..Record::default()
            });
        }
        records
    }

    /// Returns the columns of a value, or else bytes that no format can decode. `None` is a null value.
    fn row(&mut self, keys: Range<u64>, is_table: bool) -> Option<Result<Value, &'static str>> {
        if self.percent(if is_table { 20 } else { 5 }) {
            return None;
        }
        if self.percent(4) {
            return Some(Err(self.pick(&[r#"{"v":1,"#, r#"{"v":[1]}"#, "not JSON"])));
        }
        let mut value = json!({});
        let group = Value::from(format!("k{}", keys.start + self.rng.below(keys.end - keys.start)));
        for (name, drawn) in [("g", group), ("v", self.between(-5, 20).into()), ("w", self.between(-2, 6).into())] {
            match self.rng.below(self.null_odds) {
                0 => {}
                1 => value[name] = Value::Null,
                _ => value[name] = drawn,
            }
        }
        Some(Ok(value))
    }
}
