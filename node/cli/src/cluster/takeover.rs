//! `tidelog cluster take-over-store`.

use std::time::Duration;

use serde_json::json;
use tidelog_client::{NodeOperation, Operation, call};
use tidelog_service::client::Driver;
use tidelog_service::cluster_status::{has_diverged_store, store_state};
use tokio::time::Instant;

use crate::client::{print_result, request};
use crate::error::CommandError;
use crate::risks::{confirm, require_yes};

const ACTION: &str = "take over the object store";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Describes the brokers whose store is outdated or ahead.
async fn diverged_stores(driver: &mut Driver) -> Result<Vec<String>, CommandError> {
    let nodes = request(driver, ACTION, call::describe_nodes()).await?.nodes;
    if nodes.iter().all(|node| node.store_health.is_none()) {
        return Err(format!("could not {ACTION}: no running broker has one").into());
    }
    Ok(nodes.iter().filter(|node| has_diverged_store(node)).filter_map(store_state).collect())
}

pub(super) async fn run(
    driver: &mut Driver,
    accepts_loss: bool,
    abandons_copies: bool,
    json: bool,
) -> Result<(), CommandError> {
    let diverged = diverged_stores(driver).await?;
    if accepts_loss {
        let risk = "the records that the store lacks are given up for good, and the leaders' logs name them";
        confirm(&diverged.iter().fold(risk.to_owned(), |text, state| format!("{text}; {state}")), json)?;
    } else if !diverged.is_empty() && !abandons_copies {
        let loss = "any other copy of this cluster must have stopped, because this one will delete its objects";
        require_yes(ACTION, loss, "--abandon-other-copies")?;
    }
    request(driver, ACTION, Operation::Nodes(NodeOperation::TakeOverStore { accepts_loss }).into()).await?;
    // The other brokers check their store again once they have learned of the takeover.
    let deadline = Instant::now() + driver.timeout();
    while let Some(state) = diverged_stores(driver).await?.first() {
        if Instant::now() >= deadline {
            return Err(
                format!("the takeover has not reached every broker; check `tidelog cluster status`: {state}").into()
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let is_taken_over = accepts_loss || !diverged.is_empty();
    let text = match is_taken_over {
        true => "the cluster has taken over its object store",
        false => "the object store is neither outdated nor ahead, so nothing was changed",
    };
    print_result(json, &json!({"taken_over": is_taken_over}), text)
}
