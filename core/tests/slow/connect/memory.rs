//! The converted records of sinks count against the memory pool of their process.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use serde_json::json;
use tidelog_client::memory::{MemoryAccount, MemoryPool, Work};
use tidelog_connect::TaskInput;
use tidelog_protocol::time::Duration;
use tidelog_spi::contract::FromConnector;

use super::with_broker::{RECORDS, World, tasks_with};

const MIB: usize = 1 << 20;

static USED: AtomicUsize = AtomicUsize::new(0);
static IS_SCARCE: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
struct Account(usize);

impl MemoryAccount for Account {
    fn set(&mut self, bytes: usize) {
        USED.store(USED.load(Relaxed) - self.0 + bytes, Relaxed);
        self.0 = bytes;
    }

    fn admit(&mut self, _: Work) -> Option<usize> {
        Some(0)
    }

    fn is_scarce(&self) -> bool {
        IS_SCARCE.load(Relaxed)
    }
}

#[test]
fn records_of_a_stalled_sink_are_counted_and_few_while_memory_is_scarce() {
    // The transform makes each record count as a mebibyte.
    let settings = json!({
        "topics": "t",
        "transforms": "hoist,pad",
        "transforms.hoist.type": "HoistField$Value",
        "transforms.hoist.field": "line",
        "transforms.pad.type": "InsertField$Value",
        "transforms.pad.static.field": "padding",
        "transforms.pad.static.value": "x".repeat(MIB),
    });
    for (is_scarce, held) in [(false, RECORDS * MIB..64 * MIB), (true, MIB..4 * MIB)] {
        USED.store(0, Relaxed);
        IS_SCARCE.store(is_scarce, Relaxed);
        let mut world = World::new();
        world.tasks = tasks_with(&settings, |spec| spec.client.memory = MemoryPool(Some(|| Box::new(Account(0)))));
        world.states = Some(Vec::new());
        world.tasks[0].accepts = false;
        world.start(0);
        world.write();
        assert!(held.contains(&USED.load(Relaxed)), "{} bytes are not in {held:?}", USED.load(Relaxed));

        world.tasks[0].accepts = true;
        let said = vec![FromConnector::Accepted { id: 1, refused: Vec::new() }];
        world.step(0, TaskInput::Connector { attempt: 1, said });
        world.pass(Duration::from_secs(5));
        assert_eq!(world.tasks[0].put.len(), 2 * RECORDS);
        assert!(USED.load(Relaxed) < 2 * MIB, "only a fetch may still have memory reserved");
    }
}
