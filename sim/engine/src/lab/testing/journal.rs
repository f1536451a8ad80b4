//! Records the activity of the processes of one run. Two runs of one seed must have the same calls.

use std::collections::BTreeMap;

use tidelog_properties::Fact;

use crate::report::digest::Digest;
use crate::report::trace::clipped;
use crate::scenario::lab::values::show_duration;
use crate::world::lab::application::ApplicationFailure;

/// The most characters of a call that are kept.
const TEXT_MAX: usize = 400;
/// Only the hashes of later calls are kept.
const TEXTS_MAX: usize = 100_000;

/// The state of one process instance.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    /// A phrase such as "Poll { .. } at 3s".
    pub(super) last_call: Option<String>,
    /// The process's result when it last ended by itself.
    pub(super) last_exit: Option<String>,
    /// Whether its future is pending, although none of its calls is.
    pub(super) waits_elsewhere: bool,
    /// Whether it is a job that has not succeeded yet.
    pub(super) is_unfinished: bool,
}

impl Status {
    pub(super) fn describe(&self, name: &str) -> String {
        let exit = self.last_exit.as_ref().map_or(String::new(), |exit| format!(", and it last returned {exit}"));
        match &self.last_call {
            Some(call) => format!("the last call of {name} was {call}{exit}"),
            None => format!("{name} has made no call{exit}"),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    hashes: Vec<u64>,
    texts: Vec<String>,
    pub(super) instances: BTreeMap<String, Status>,
    /// The kills and exits of the processes.
    pub(super) facts: Vec<Fact>,
    pub(super) failure: Option<ApplicationFailure>,
}

impl Journal {
    pub(super) fn status(&mut self, instance: &str) -> &mut Status {
        self.instances.get_mut(instance).expect("an instance registers itself when it is created")
    }

    /// Records a call. `at` is the time since the start of the experiment.
    pub(super) fn call(&mut self, instance: &str, at: u64, call: String) {
        let mut digest = Digest::default();
        digest.word(at);
        digest.bytes(instance.as_bytes());
        digest.bytes(call.as_bytes());
        self.hashes.push(digest.value());
        let call = format!("{} at {}", clipped(call, TEXT_MAX), show_duration(at));
        if self.texts.len() < TEXTS_MAX {
            self.texts.push(format!("{instance} calls {call}"));
        }
        self.status(instance).last_call = Some(call);
    }

    /// Describes the first call in which another run differs.
    pub(super) fn first_difference(&self, other: &Self) -> Option<String> {
        let calls = self.hashes.len().max(other.hashes.len());
        let nth = (0..calls).find(|nth| self.hashes.get(*nth) != other.hashes.get(*nth))?;
        let [first, second] = [self, other].map(|journal| match journal.texts.get(nth) {
            Some(text) => text.as_str(),
            None if nth < journal.hashes.len() => "a call that is too late in the run to be shown",
            None => "no further call",
        });
        Some(format!("call {} differs:\n  first run:  {first}\n  second run: {second}", nth + 1))
    }
}
