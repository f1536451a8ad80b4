//! A client that repeatedly queries earliest and latest offsets, offsets by timestamp, and partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde_json::json;
use tidelog_properties::history::{Op, Outcome, Process, Which};

use crate::context::Context;
use crate::rng::Rng;

const INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends random queries until the run stops. Offset queries are recorded in the history under `process`.
pub(crate) fn probe(context: &Arc<Context>, process: u64) -> Result<(), String> {
    let mut client = crate::read::query_client(context, "probe")?;
    let mut rng = Rng::new(context.seed, "probe");
    let started = now();
    let mut leaders: BTreeMap<i64, i64> = BTreeMap::new();
    let invoke = |partition: i32, which: Which| {
        context.recorder.invoke(Process(process), Op::Offsets { topic: context.topic.clone(), partition, which })
    };
    while !context.quieting() {
        std::thread::sleep(INTERVAL);
        let partition = i32::try_from(rng.below(u64::from(context.partitions))).unwrap_or(0);
        match rng.below(8) {
            0..4 => {
                let ids = [invoke(partition, Which::Earliest), invoke(partition, Which::Latest)];
                let response = client.request(&json!({"watermarks": partition, "topic": context.topic}), TIMEOUT)?;
                for (id, end) in ids.into_iter().zip(["low", "high"]) {
                    let outcome = match &response {
                        Ok(response) => Outcome::Offsets { offset: response[end].as_i64(), timestamp: None },
                        Err(error) => Outcome::Unknown { error: error.clone() },
                    };
                    context.recorder.complete(id, outcome);
                }
            }
            4..7 => {
                let elapsed = u64::try_from(now().saturating_sub(started)).unwrap_or(0);
                let wanted = started + i64::try_from(rng.below(elapsed + 1)).unwrap_or(0);
                let id = invoke(partition, Which::Time(wanted));
                let request = json!({"time": wanted, "partition": partition, "topic": context.topic});
                let outcome = match client.request(&request, TIMEOUT)? {
                    Ok(response) => Outcome::Offsets { offset: response["offset"].as_i64(), timestamp: None },
                    Err(error) => Outcome::Unknown { error },
                };
                context.recorder.complete(id, outcome);
            }
            _ => {
                let Ok(response) = client.request(&json!({"leaders": context.topic}), TIMEOUT)? else { continue };
                for pair in response["leaders"].as_array().into_iter().flatten() {
                    let (Some(partition), Some(leader)) = (pair[0].as_i64(), pair[1].as_i64()) else { continue };
                    if leader >= 0 && leaders.insert(partition, leader).is_some_and(|before| before != leader) {
                        context.note(|notes| notes.leader_changes += 1);
                    }
                }
            }
        }
    }
    Ok(())
}

fn now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(0)
}
