//! Runs a broker outside the simulation, on a disk whose operations complete at once.

use std::collections::VecDeque;

use tidelog_broker::broker::Broker;
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::event::Event;
use tidelog_protocol::time::Now;

use super::disk::Disk;

#[derive(Debug, Default)]
pub(crate) struct Offline {
    pub(crate) inputs: VecDeque<Input>,
    /// The events of the latest step.
    pub(crate) events: Vec<Event>,
}

impl Offline {
    /// Passes the next input to the broker, and returns the effects other than disk commands and jobs.
    pub(crate) fn step(&mut self, broker: &mut Broker, now: Now, disk: &mut Disk) -> Vec<Effect> {
        let mut out = Effects::default();
        broker.step(now, self.inputs.pop_front().unwrap_or(Input::Wake), &mut out);
        self.events = out.events;
        let mut others = Vec::new();
        for effect in out.effects {
            match effect {
                Effect::Disk { op, command } => {
                    disk.issue(op, command);
                    self.inputs.extend(disk.finish(op).map(|result| Input::DiskDone { op, result }));
                }
                Effect::Compute { job, job_input } => {
                    self.inputs.push_back(Input::Computed { job, output: job_input.run() })
                }
                other => others.push(other),
            }
        }
        others
    }
}
