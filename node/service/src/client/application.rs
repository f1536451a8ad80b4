//! Runs an application that is written for [`Kafka`] on real sockets and clocks.

use std::hash::{BuildHasher, Hasher, RandomState};

use tidelog_client::{Kafka, Operation};
use tidelog_protocol::time::{Duration, Now};

use super::{Driver, OperationResult};

/// These methods discard the results of operations that were started with [`Driver::call`].
impl Kafka for Driver {
    async fn call_all(&mut self, operations: Vec<Operation>) -> Vec<OperationResult> {
        let mut results = vec![None; operations.len()];
        let mut pending = self.start_all(operations);
        while !pending.is_empty() {
            let (call, result) = self.next().await;
            if let Some(position) = pending.remove(&call) {
                results[position] = Some(result);
            }
        }
        results.into_iter().flatten().collect()
    }

    async fn sleep(&mut self, duration: Duration) {
        let mut end = std::pin::pin!(tokio::time::sleep(std::time::Duration::from_micros(duration.as_micros())));
        // The client keeps running, or a group member would miss its heartbeats.
        loop {
            tokio::select! {
                biased;
                () = &mut end => return,
                _ = self.next() => {}
            }
        }
    }

    fn now(&self) -> Now {
        self.clock.now()
    }

    fn random(&mut self) -> u64 {
        RandomState::new().build_hasher().finish()
    }
}
