//! An operator who moves partitions during the faults, first to the broker that has joined.

use std::time::Duration;

use tidelog::client::Driver;
use tidelog_client::{Operation, Outcome, PartitionOperation, Reassignment};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tokio::time::sleep;

use crate::clients::{PARTITIONS, TOPIC, config};
use crate::machines::{JOINER, brokers};

const MOVES: usize = 3;
const RETRY: Duration = Duration::from_millis(500);

/// Returns once each move has finished: the partition has exactly the new replicas, all are in sync, and the first one
/// leads. The clients' history shows whether a move has lost a record.
pub(crate) async fn move_partitions(mut rng: Rng) {
    let mut driver = Driver::new(config(&mut rng));
    for nth in 0..MOVES {
        let partition = rng.below(PARTITIONS as u64) as i32;
        let mut target: Vec<i32> = brokers().map(|node| node.0 as i32).collect();
        target.rotate_left(if nth == 0 { JOINER.0 as usize - 1 } else { rng.below(4) as usize });
        target.remove(rng.between(1, 3) as usize);
        let moves = vec![(TOPIC.to_owned(), partition, Reassignment::Brokers(target.clone()))];
        let reassign = Operation::Partitions(Box::new(PartitionOperation::Reassign(moves)));
        // The controller refuses the move until the new broker has registered.
        while !matches!(driver.run(reassign.clone()).await, Ok(Outcome::PartitionResults { results })
            if results[0].error == ErrorCode::None)
        {
            sleep(RETRY).await;
        }
        while !has_moved(&mut driver, partition, &target).await {
            sleep(RETRY).await;
        }
        sleep(Duration::from_millis(rng.below(5_000))).await;
    }
    driver.finish().await;
}

async fn has_moved(driver: &mut Driver, partition: i32, target: &[i32]) -> bool {
    let describe = Operation::Describe { topics: Some(vec![TOPIC.to_owned()]) };
    let Ok(Outcome::Cluster { topics, .. }) = driver.run(describe).await else { return false };
    topics.iter().flat_map(|topic| &topic.partitions).any(|it| {
        let is_in_sync = target.iter().all(|broker| it.in_sync.contains(broker));
        it.partition == partition && it.replicas == target && is_in_sync && it.leader == Some(target[0])
    })
}
