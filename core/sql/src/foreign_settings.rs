//! The settings of ksqlDB and Kafka Streams that choose a behaviour which tidelog has under another name, or lacks.

use crate::engine::Problem;
use crate::expr::{Expr, Op};
use crate::format::{KeyWindow, Part};
use crate::plan::Plan;
use crate::types::SqlType;

/// The flags that make a query fail instead of skipping a record, each with its problems.
pub(crate) const FAILING: [(&str, &[Problem]); 3] = [
    ("ksql.fail.on.deserialization.error", &[Problem::Undecodable]),
    ("ksql.fail.on.production.error", &[Problem::Unencodable, Problem::TooLarge]),
    ("ksql.timestamp.throw.on.invalid", &[Problem::InvalidTime]),
];

/// A setting of which only some values describe what tidelog does.
pub(crate) struct Foreign {
    pub(crate) name: &'static str,
    /// Those values, in any case. A class counts without its package.
    harmless: &'static [&'static str],
    /// The flag that it sets, and the values that make that true.
    flag: Option<(&'static str, &'static [&'static str])>,
    affects: fn(&Plan) -> bool,
    /// What happens instead.
    instead: &'static str,
}

const fn foreign(
    name: &'static str,
    harmless: &'static [&'static str],
    affects: fn(&Plan) -> bool,
    instead: &'static str,
) -> Foreign {
    Foreign { name, harmless, flag: None, affects, instead }
}

const SKIPS: &str = "the query skips such a record, and writes an error record";
const HASHES: &str = "the hash of a record's key chooses its partition";
const SUBJECTS: &str = "a subject has the name of its topic";

#[rustfmt::skip]
static FOREIGN: &[Foreign] = &[
    Foreign {
        flag: Some((FAILING[0].0, &["LogAndFailExceptionHandler"])),
        ..foreign("deserialization.exception.handler",
            &["LogAndContinueExceptionHandler", "LogMetricAndContinueExceptionHandler"], |_| true, SKIPS)
    },
    Foreign {
        flag: Some((FAILING[1].0, &["DefaultProductionExceptionHandler",
            "ProductionExceptionHandlerUtil$LogAndFailProductionExceptionHandler"])),
        ..foreign("production.exception.handler",
            &["ProductionExceptionHandlerUtil$LogAndContinueProductionExceptionHandler"], writes, SKIPS)
    },
    Foreign {
        flag: Some((FAILING[2].0, &["FailOnInvalidTimestamp"])),
        ..foreign("timestamp.extractor", &["LogAndSkipOnInvalidTimestamp"],
            |plan| plan.inputs.iter().any(|input| input.source.timestamp.is_none()),
            "ROWTIME is a record's timestamp, unless the TIMESTAMP property names a column")
    },
    foreign("isolation.level", &["read_committed"], |_| true, "the query reads only committed records"),
    foreign("max.task.idle.ms", &["0"], |plan| !plan.joins.is_empty(),
        "a join waits for the records that exist, but not for later ones"),
    foreign("partitioner.class", &["DefaultPartitioner"], writes, HASHES),
    foreign("partitioner.ignore.keys", &["false"], writes, HASHES),
    foreign("ksql.cast.strings.preserve.nulls", &["true"],
        |plan| has(plan, |it| it.op == Op::Cast && it.ty == SqlType::String), "a cast of NULL is NULL"),
    foreign("ksql.nested.error.set.null", &["true"],
        |plan| has(plan, |it| matches!(it.op, Op::Array | Op::Map | Op::Struct)),
        "only the part of an array, map or struct that fails is NULL"),
    foreign("ksql.functions.substring.legacy.args", &["false"],
        |plan| has(plan, |it| matches!(it.op, Op::Call(function) if function.name == "SUBSTRING")),
        "SUBSTRING takes a position from 1, and a length"),
    foreign("ksql.windowed.session.key.legacy", &["false"],
        |plan| plan.sink().is_some_and(|sink| sink.window == Some(KeyWindow::Session)),
        "the key of a session has its start and its end"),
    foreign("ksql.variable.substitution.enable", &["true"], |_| true, "variables are replaced"),
    foreign("ksql.schema.registry.key.subject.name.strategy", &["TopicNameStrategy"],
        |plan| registers(plan, Part::Key), SUBJECTS),
    foreign("ksql.schema.registry.value.subject.name.strategy", &["TopicNameStrategy"],
        |plan| registers(plan, Part::Value), SUBJECTS),
];

fn writes(plan: &Plan) -> bool {
    plan.sink().is_some()
}

fn registers(plan: &Plan, part: Part) -> bool {
    plan.sink().is_some_and(|sink| sink.format(part).kind.uses_registry())
}

fn has(plan: &Plan, test: fn(&Expr) -> bool) -> bool {
    let mut found = false;
    let mut copy = plan.clone();
    let on_rows = copy.row_expressions().into_iter().map(|expr| &*expr);
    let having = plan.aggregation.iter().flat_map(|aggregation| &aggregation.having);
    let right_keys = plan.joins.iter().flat_map(|join| &join.right_keys);
    for expr in on_rows.chain(&plan.output.columns).chain(having).chain(right_keys) {
        expr.walk(&mut |part| found |= test(part));
    }
    found
}

impl Foreign {
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        FOREIGN.iter().find(|setting| setting.name == name)
    }

    /// Returns the entry that a session keeps for a value. That never has the value itself.
    pub(crate) fn entry(&self, value: &str) -> Option<(&'static str, &'static str)> {
        let value = value.trim().rsplit('.').next().unwrap_or_default();
        let is_in = |values: &[&str]| values.iter().any(|known| known.eq_ignore_ascii_case(value));
        match self.flag {
            Some((flag, failing)) if is_in(failing) => Some((flag, "true")),
            Some((flag, _)) if is_in(self.harmless) => Some((flag, "false")),
            _ => (!is_in(self.harmless)).then_some((self.name, "unsupported")),
        }
    }

    pub(crate) fn flag(&self) -> Option<&'static str> {
        self.flag.map(|(flag, _)| flag)
    }

    pub(crate) fn warning(&self, plan: &Plan) -> Option<String> {
        (self.affects)(plan).then(|| format!("The value of {} has no effect: {}.", self.name, self.instead))
    }
}
