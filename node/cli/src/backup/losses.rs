//! Reports what a backup or a restored cluster lacks.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidelog_broker::backup::{Loss, LossKind};

pub(super) struct Losses {
    missing: Vec<Loss>,
    excluded_topics: BTreeSet<String>,
}

fn to_json(loss: &Loss) -> Value {
    let kind = match loss.kind {
        LossKind::Excluded | LossKind::Omitted | LossKind::State(_) => "partition",
        LossKind::Records(_) => "records",
        LossKind::Transaction => "transaction",
    };
    let offsets = (!loss.offsets.is_empty()).then_some(&loss.offsets);
    json!({
        "topic": loss.topic,
        "partition": loss.partition,
        "kind": kind,
        "first_offset": offsets.map(|offsets| offsets.start.0),
        "last_offset": offsets.map(|offsets| offsets.end.0 - 1),
        "reason": loss.cause(),
    })
}

impl Losses {
    pub(super) fn new(losses: Vec<Loss>) -> Self {
        let (excluded, missing): (Vec<_>, _) = losses.into_iter().partition(|loss| loss.kind == LossKind::Excluded);
        Self { missing, excluded_topics: excluded.into_iter().map(|loss| loss.topic).collect() }
    }

    pub(super) fn add_to(&self, value: &mut Value) {
        value["missing"] = self.missing.iter().map(to_json).collect();
        value["excluded"] = json!(self.excluded_topics);
    }

    pub(super) fn lines(&self, subject: &str) -> Vec<String> {
        let missing = self.missing.iter().map(|loss| format!("{subject} lacks {loss}"));
        let excluded =
            self.excluded_topics.iter().map(|it| format!("{subject} has the excluded topic {it} without records"));
        missing.chain(excluded).collect()
    }
}
