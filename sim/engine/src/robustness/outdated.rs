//! Starts a second broker on a former disk of a node, as after a wrong mount, a restored backup or a clone.
//!
//! The broker exchanges only statuses with one member of the cluster, and has no clients. It must stop serving, and name
//! the way out.

use tidelog_broker::broker::{Boot, Broker};
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::time::{Duration, Now};

use super::TestFailure;
use crate::machine::host::{FormerDisk, Host};
use crate::machine::offline::Offline;

/// The most steps of the second broker, one in each millisecond.
const STEPS_MAX: u64 = 5_000;

/// Returns whether the broker could run on the disk. `witness` is a ready broker on another node, with its time.
pub(crate) fn check(host: &Host, former: FormerDisk, witness: (&mut Broker, Now)) -> Result<bool, TestFailure> {
    let FormerDisk { mut disk, directory, boots } = former;
    let (witness, witness_now) = witness;
    let (node, other) = (host.config.node, witness.status().node);
    let mut config = host.config.clone();
    config.directory = directory;
    let mut broker = Broker::new(config, Boot { counter: boots + 1, seed: boots });
    let mut offline = Offline::default();
    let mut has_reported = false;
    for millis in 0..STEPS_MAX {
        let now = Now { mono: witness_now.mono + Duration::from_millis(millis), ..witness_now };
        for effect in offline.step(&mut broker, now, &mut disk) {
            match effect {
                Effect::Halt(_) => return Ok(false),
                Effect::Send { to, envelope } if to == other && envelope.status.is_some() => {
                    has_reported = true;
                    let mut out = Effects::default();
                    witness.step(witness_now, Input::Peer { from: node, envelope: only_status(envelope) }, &mut out);
                    offline.inputs.extend(out.effects.into_iter().filter_map(|effect| match effect {
                        Effect::Send { to, envelope } if to == node => {
                            Some(Input::Peer { from: other, envelope: only_status(envelope) })
                        }
                        _ => None,
                    }));
                }
                _ => {}
            }
        }
        if has_reported && offline.inputs.is_empty() {
            let status = broker.status();
            if status.waiting_for.contains("tidelog cluster admit") && status.groups.iter().all(|it| !it.leading) {
                return Ok(true);
            }
            let kind = if directory == host.config.directory { "an older copy of its" } else { "its retired" };
            let stimulus = format!("starts on {kind} data directory and reaches broker {other}");
            let observed = format!("waits for {:?}", status.waiting_for);
            return Err(TestFailure::new(stimulus, "it stops its replicas and names the way out", observed));
        }
    }
    Ok(false)
}

fn only_status(envelope: Envelope) -> Envelope {
    let Envelope { cluster, from, to, format, newest, status, .. } = envelope;
    Envelope { cluster, from, to, format, newest, status, ..Envelope::default() }
}
