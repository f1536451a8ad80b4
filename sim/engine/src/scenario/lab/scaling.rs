//! The keys of the faults `join`, `decommission` and `move`.

use super::cluster::{Topic, parse_partition};
use super::document::Value;
use super::error::LabError;
use super::section::Section;
use super::values::{self, HOUR, INT_MAX};

/// A change that an operator makes.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// Starts the new broker with the id `node`. The balancer's delay is in microseconds.
    Join {
        node: u32,
        balance_after: u64,
    },
    Decommission,
    /// The throttle is in bytes per second.
    Move {
        topic: String,
        partition: i32,
        to: Vec<i32>,
        throttle: Option<u64>,
    },
}

/// Reads the keys of a fault of this kind, unless it is not a change. `joined` counts the brokers that exist before it.
pub(super) fn read(
    kind: &str,
    section: &mut Section<'_>,
    topics: &[Topic],
    brokers: u32,
    joined: u32,
) -> Result<Option<Change>, LabError> {
    Ok(Some(match kind {
        "join" => {
            let balance_after = section.or("balance_after", "1s", |text| values::duration(text, 0, HOUR))?;
            Change::Join { node: joined + 1, balance_after }
        }
        "decommission" => Change::Decommission,
        "move" => {
            let (topic, partition) = section.required("partition", |text| parse_partition(text, "", topics))?;
            let throttle = section.optional("throttle", |text| values::integer(text, 1, INT_MAX))?;
            Change::Move { topic, partition, to: read_brokers(section, brokers)?, throttle }
        }
        _ => return Ok(None),
    }))
}

fn read_brokers(section: &mut Section<'_>, brokers: u32) -> Result<Vec<i32>, LabError> {
    let mut ids = Vec::new();
    if let Some(item) = section.item("to")
        && let Value::List(items) = &item.value
    {
        section.note("to", item);
        let parsed = items.iter().map(|id| values::integer::<i32>(id.scalar()?, 1, brokers.into()).ok());
        ids = parsed.collect::<Option<_>>().unwrap_or_default();
    }
    if ids.is_empty() || (1..ids.len()).any(|at| ids[..at].contains(&ids[at])) {
        return Err(section.error("to", format_args!("must list distinct brokers from 1 to {brokers}, such as [2, 3]")));
    }
    Ok(ids)
}
