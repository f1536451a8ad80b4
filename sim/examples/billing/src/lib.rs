//! Charges customers for the orders in a topic. It runs on any host of the trait `Kafka`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidelog_client::time::Duration;
use tidelog_client::{Failure, GroupConfig, Kafka, OffsetSpec};

/// Stands for a database: it survives the crashes of the processes that use it.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<BTreeMap<Vec<u8>, u32>>>);

impl Ledger {
    /// Returns how often an order was charged.
    pub fn charges(&self, order: &[u8]) -> u32 {
        self.0.lock().expect("no thread has panicked").get(order).copied().unwrap_or(0)
    }

    /// Charges an order. This is the bug: Kafka delivers an order again if its offset was not committed.
    pub fn charge(&self, order: &[u8]) {
        *self.0.lock().expect("no thread has panicked").entry(order.to_vec()).or_default() += 1;
    }

    /// Charges an order unless it was charged before.
    pub fn charge_once(&self, order: &[u8]) {
        self.0.lock().expect("no thread has panicked").entry(order.to_vec()).or_insert(1);
    }
}

/// Passes the key of each order to `charge`, until a call fails.
pub async fn serve(mut kafka: impl Kafka, instance: u32, charge: impl Fn(&[u8])) -> Result<(), Failure> {
    let group = GroupConfig {
        // A static member takes its partitions back as soon as it restarts.
        instance: Some(format!("billing-{instance}")),
        reset: OffsetSpec::Earliest,
        commits: false,
        ..GroupConfig::new("billing")
    };
    kafka.subscribe(&["orders"], group).await?;
    loop {
        let orders = kafka.poll(100, Duration::from_secs(1)).await?.records;
        for order in &orders {
            charge(order.key.as_deref().unwrap_or_default());
        }
        if !orders.is_empty() {
            kafka.commit().await?;
        }
    }
}
