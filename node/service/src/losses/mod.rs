//! Finds what a change loses beyond what it names, so that the command line and the console ask for the same consent.
//!
//! It changes nothing, and needs only Kafka's protocol. It sees the services, connectors and queries that the driver's
//! user may describe and read. Its functions discard the results of the driver's other pending operations.

mod cleanup;
mod loss;
mod users;

use crate::client::Driver;
use crate::state_topics::state_owner;

pub use cleanup::{ConfigChanges, of_defaults};
pub use loss::Loss;

/// A change to an existing topic.
#[derive(Clone, Copy, Debug)]
pub enum TopicChange<'a> {
    Delete,
    DeleteRecords,
    AddPartitions,
    Configs(&'a ConfigChanges),
}

/// Returns the further losses of a change. A missing topic has none.
pub async fn of_topic(driver: &mut Driver, topic: &str, change: TopicChange<'_>) -> Vec<Loss> {
    match change {
        TopicChange::Delete => of_deletion(driver, &[topic.to_owned()]).await,
        TopicChange::DeleteRecords | TopicChange::AddPartitions => Vec::from_iter(of_state(driver, topic).await),
        TopicChange::Configs(changes) => cleanup::of_configs(driver, topic, changes).await,
    }
}

/// Like [`of_topic`], for the deletion of many topics. It looks for the connectors and queries only once.
pub async fn of_deletion(driver: &mut Driver, topics: &[String]) -> Vec<Loss> {
    let mut losses = Vec::new();
    for topic in topics {
        losses.extend(of_state(driver, topic).await);
    }
    for (topic, user) in users::find(driver, topics).await {
        losses.push(Loss::Use { topic, user });
    }
    losses
}

async fn of_state(driver: &mut Driver, topic: &str) -> Option<Loss> {
    state_owner(driver, topic).await.map(|owner| Loss::State { topic: topic.to_owned(), owner })
}
