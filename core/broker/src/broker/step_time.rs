//! Decides the time that a step works with.

use super::Broker;
use crate::effect::Input;
use crate::time::{Duration, Now};

/// How far the time of a step may be behind the clock while a wake-up is overdue.
const CLOCK_LAG_MAX: Duration = Duration::from_millis(500);

/// Returns the time that a step works with, if the clocks show `now` and `first` is its first input. While a wake-up
/// is overdue, that is the time of the previous step.
///
/// The broker ticks in any step at which a tick is due. With thousands of busy partitions a tick can take longer
/// than the tick interval, and each queued input would then cost a whole tick. This leaves the tick to the wake-up.
pub fn step_time(broker: &Broker, now: Now, first: &Input) -> Now {
    let is_overdue = !matches!(first, Input::Wake) && broker.wake_at.is_some_and(|at| at <= now.mono);
    if is_overdue && now.mono.since(broker.now.mono) < CLOCK_LAG_MAX { broker.now } else { now }
}
