//! Carries out the joins, decommissions and moves of a lab file, one after another.

use tidelog_client::{Config, Failure, Outcome};
use tidelog_protocol::kafka::ErrorCode;

use crate::scenario::SECOND;
use crate::workload::cluster_view::SharedScaling;
use crate::workload::process::{CallResult, Process, Workload};

/// The pause between two looks at the orders, in microseconds.
const PAUSE: u64 = SECOND / 100;

pub(crate) fn lab_operator(config: Config) -> Box<Workload> {
    let run = async |(): &mut (), operator: Process| {
        operator.waits_for("the controller to accept a change");
        loop {
            let order = operator.shared(|shared| shared.scaling.orders.front().cloned());
            operator.set_unfinished(order.is_some());
            if let Some((_, operation)) = order {
                let result = operator.call(operation).await;
                operator.shared(|shared| end_order(&mut shared.scaling, result));
            }
            operator.rest(PAUSE).await;
        }
    };
    Workload::new("scaling operator", config, (), run).in_background()
}

/// Removes the first order, unless it must be repeated.
fn end_order(shared: &mut SharedScaling, result: CallResult) {
    let (error, message) = match result {
        Ok(Outcome::PartitionResults { results }) => {
            results.into_iter().next().map_or((ErrorCode::None, String::new()), |it| (it.error, it.message))
        }
        Ok(_) => (ErrorCode::None, String::new()),
        Err(Failure::Definite { error, message }) => (error, message),
        Err(Failure::Unknown { .. }) => return,
    };
    if matches!(error, ErrorCode::RequestTimedOut | ErrorCode::NotController | ErrorCode::NetworkException) {
        return;
    }
    if let Some((Some(fault), _)) = shared.orders.pop_front()
        && error != ErrorCode::None
    {
        shared.refusals.insert(fault, message);
    }
}
