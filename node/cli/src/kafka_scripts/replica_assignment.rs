//! `kafka-topics.sh --replica-assignment`.
//!
//! The client cannot name brokers in CreateTopics, so the script moves the partitions of the new, empty topic.

use std::collections::BTreeSet;

use tidelog_client::{Election, Reassignment, call};
use tokio::time::Instant;

use crate::client::{find_topic, request};
use crate::error::CommandError;
use crate::partition::first_failure;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// The brokers of each partition. All lists have the same length.
#[derive(Clone)]
pub(super) struct ReplicaAssignment {
    brokers: Vec<Vec<i32>>,
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
}

impl ReplicaAssignment {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected equally many distinct brokers for each partition, as in 1:2,2:3";
        let ids = |list: &str| list.split(':').map(|id| id.trim().parse::<i32>().ok()).collect::<Option<Vec<_>>>();
        let brokers = text.split(',').map(ids).collect::<Option<Vec<_>>>().ok_or(EXPECTED)?;
        let count = brokers[0].len();
        if brokers.iter().any(|ids| ids.len() != count || BTreeSet::from_iter(ids).len() != count) {
            return Err(EXPECTED);
        }
        let partitions = i32::try_from(brokers.len()).map_err(|_| EXPECTED)?;
        let replication_factor = i16::try_from(count).map_err(|_| EXPECTED)?;
        Ok(Self { brokers, partitions, replication_factor })
    }

    /// Fails unless all brokers are running, so that a mistake creates no topic.
    pub(super) async fn check(&self, driver: &mut Driver) -> Result<(), CommandError> {
        let running = request(driver, "list the brokers", call::describe(Some(Vec::new()))).await?.brokers;
        match self.brokers.iter().flatten().find(|id| running.iter().all(|broker| broker.id != **id)) {
            Some(id) => Err(format!("broker {id} is not running: `tidelog cluster status` shows the brokers").into()),
            None => Ok(()),
        }
    }

    /// Moves the partitions, waits for the moves, and makes the first broker of each its leader.
    pub(super) async fn apply(&self, driver: &mut Driver, topic: &str) -> Result<(), CommandError> {
        let action = format!("place the replicas of the new topic {topic}");
        let moves = (0..self.partitions).zip(&self.brokers);
        let moves = moves.map(|(index, ids)| (topic.to_owned(), index, Reassignment::Brokers(ids.clone())));
        let results = request(driver, &action, call::reassign(moves.collect())).await?;
        if let Some(why) = first_failure(&results, "move") {
            return Err(format!("topic {topic} was created, but {why}").into());
        }
        let started = Instant::now();
        while !find_topic(driver, topic).await?.partitions.iter().map(|it| &it.replicas).eq(&self.brokers) {
            if started.elapsed() > driver.timeout() {
                return Err(format!("could not {action} in time: `tidelog partition list` shows why").into());
            }
            tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE).await;
        }
        // The brokers repeat an election that fails here.
        let all = (0..self.partitions).map(|index| (topic.to_owned(), index)).collect();
        request(driver, &action, call::elect(Election::Preferred, Some(all))).await.map(drop)
    }
}
