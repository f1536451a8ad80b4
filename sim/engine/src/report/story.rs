//! The timeline of a run: its faults, elections and restarts. A failure report shows the few most relevant events.

use std::collections::BTreeMap;

/// One event in the timeline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Moment {
    /// Virtual microseconds since the start.
    pub at: u64,
    /// The number of steps before this event.
    pub step: u64,
    /// The `node.id` of the broker involved, if any.
    pub node: Option<u32>,
    /// A description of the event.
    pub text: String,
    /// Whether this is a fault that caused permanent damage, such as a corrupted disk.
    pub lasts: bool,
}

/// The timeline of a run, in chronological order.
#[derive(Clone, Debug, Default)]
pub struct Story {
    moments: Vec<Moment>,
    /// The indices of the Connect worker's events, each with whether it is a failure.
    connect: BTreeMap<usize, bool>,
    /// The client that is the Connect worker.
    connect_client: Option<u32>,
}

impl Story {
    pub(crate) fn record(&mut self, at: u64, step: u64, node: Option<u32>, text: String) {
        self.moments.push(Moment { at, step, node, text, lasts: false });
    }

    /// Records an event of the Connect worker or one of its tasks.
    pub(crate) fn record_connect(&mut self, at: u64, step: u64, client: u32, is_failure: bool, text: &str) {
        self.connect_client = Some(client);
        self.connect.insert(self.moments.len(), is_failure);
        self.record(at, step, None, format!("Connect: {text}"));
    }

    /// Returns the client that hosts the Connect workers, once one of them has had an event.
    pub(crate) fn connect_client(&self) -> Option<u32> {
        self.connect_client
    }

    /// Returns whether the Connect worker is among these subjects.
    pub(crate) fn is_about_connect(&self, about: &[String]) -> bool {
        self.connect_client.is_some_and(|client| about.contains(&format!("client {client}")))
    }

    /// Returns the Connect worker's last `count` failures and last `count` other events up to the time `until`, oldest
    /// first. Only the latest of identical other events counts, so that retried requests do not displace the rest.
    pub(crate) fn connect_chain(&self, until: u64, count: usize) -> Vec<Moment> {
        let latest = |failures: bool| {
            let events = self.connect.iter().rev().filter(move |(_, is_failure)| **is_failure == failures);
            let mut seen = std::collections::BTreeSet::new();
            let events = events.map(|(at, _)| *at).filter(|at| self.moments[*at].at <= until);
            events.filter(move |at| failures || seen.insert(self.moments[*at].text.as_str())).take(count)
        };
        let mut chosen: Vec<usize> = latest(true).chain(latest(false)).collect();
        chosen.sort_unstable();
        chosen.into_iter().map(|at| self.moments[at].clone()).collect()
    }

    /// Marks the most recent event as permanent damage.
    pub(crate) fn mark_last_permanent(&mut self) {
        if let Some(moment) = self.moments.last_mut() {
            moment.lasts = true;
        }
    }

    /// Returns a copy in which `translate` has been applied to the text of each event.
    pub(crate) fn translated(&self, translate: impl Fn(&str) -> String) -> Self {
        Self {
            moments: self.moments.iter().map(|moment| Moment { text: translate(&moment.text), ..*moment }).collect(),
            connect: self.connect.clone(),
            connect_client: self.connect_client,
        }
    }

    /// All events, oldest first.
    pub fn moments(&self) -> &[Moment] {
        &self.moments
    }

    /// Selects the `count` events up to the time `until` that best explain a failure, oldest first. `about` names the
    /// subjects of the failure, such as `broker 2`.
    ///
    /// - A fault that involves a subject ranks above other faults, regardless of its age.
    /// - Permanent damage, such as a flipped bit, ranks above a transient fault, such as a pause.
    /// - Older events rank lower. The penalty stops growing after twenty events.
    /// - The events of the Connect worker are left out.
    pub fn chain(&self, about: &[String], until: u64, count: usize) -> Vec<Moment> {
        let mut subjects: Vec<&str> = about.iter().map(|subject| subject.trim_end_matches([' ', ','])).collect();
        subjects.sort_unstable();
        subjects.dedup();
        let relevance = |moment: &Moment| {
            let matches = subjects.iter().filter(|subject| mentions(&moment.text, subject)).count();
            let on_subject = moment.node.is_some_and(|node| subjects.contains(&format!("broker {node}").as_str()));
            match (moment.text.starts_with("fault: "), on_subject || matches > 0) {
                (true, true) if moment.lasts => 7,
                (true, true) => 5,
                // The fault affects all brokers, or its target is unknown.
                (true, false) if moment.node.is_none() => 2,
                (true, false) => 1,
                (false, _) => (2 * matches as i64).min(4),
            }
        };
        let others = self.moments.iter().enumerate().filter(|(at, _)| !self.connect.contains_key(at));
        let moments: Vec<&Moment> = others.map(|(_, moment)| moment).take_while(|moment| moment.at <= until).collect();
        let before = moments.len();
        let age = |at: usize| ((before - at) as i64).min(AGE_MAX);
        let rank = |at: usize| relevance(moments[at]) * RELEVANCE_WEIGHT - age(at);
        let mut ranked: Vec<(i64, usize)> = (0..before).map(|at| (rank(at), at)).collect();
        ranked.sort_unstable_by(|a, b| b.cmp(a));
        let mut chosen: Vec<usize> = ranked.into_iter().take(count).map(|(_, at)| at).collect();
        chosen.sort_unstable();
        chosen.into_iter().map(|at| moments[at].clone()).collect()
    }
}

/// One point of relevance offsets this much age, measured in events.
const RELEVANCE_WEIGHT: i64 = 8;
/// The cap on an event's age, measured in events.
const AGE_MAX: i64 = 20;

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:>3}.{:06} s  step {:<7} {}", self.at / 1_000_000, self.at % 1_000_000, self.step, self.text)
    }
}

/// Whether `text` contains `word` without a digit after it, so that `broker 1` does not match `broker 12`.
fn mentions(text: &str, word: &str) -> bool {
    let mut found = text.match_indices(word);
    found.any(|(at, word)| !text[at + word.len()..].starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_prefers_faults_and_events_about_the_subjects() {
        let mut story = Story::default();
        for step in 0..20 {
            let text = match step {
                9 => "broker 1 is elected leader of group 7".to_owned(),
                10 => "fault: broker 2 is killed".to_owned(),
                _ => format!("noise {step}"),
            };
            story.record(step, step, None, text);
        }
        let about = ["group 7".to_owned(), "broker 1 ".to_owned()];
        let chain = story.chain(&about, 17, 4);
        let steps: Vec<u64> = chain.iter().map(|moment| moment.step).collect();
        assert_eq!(steps, [9, 10, 16, 17]);
    }

    #[test]
    fn old_damage_to_the_failing_broker_stays_in_the_chain() {
        let mut story = Story::default();
        story.record(1, 1, Some(2), "fault: on broker 2, a bit flips in byte 77 of segment-1-9".to_owned());
        story.mark_last_permanent();
        story.record(2, 2, Some(12), "fault: on broker 12, a bit flips in byte 7 of segment-1-3".to_owned());
        story.mark_last_permanent();
        story.record(3, 3, Some(2), "fault: broker 2 is paused for 90 ms (broker 2)".to_owned());
        for step in 4..300 {
            let text = match step {
                298 => "fault: broker 3 is paused for 50 ms (broker 3)".to_owned(),
                _ if step % 3 == 0 => format!("broker 1 is elected leader of group 7 in term {step}"),
                _ => format!("noise {step}"),
            };
            story.record(step, step, Some(if step == 298 { 3 } else { 1 }), text);
        }
        let steps = |about: &[&str], count: usize| -> Vec<u64> {
            let about: Vec<String> = about.iter().map(|subject| (*subject).to_owned()).collect();
            story.chain(&about, 299, count).iter().map(|moment| moment.step).collect()
        };
        // `broker 2` must match neither broker 12 nor the pause of broker 3.
        assert_eq!(steps(&["broker 2", "broker 2 "], 2), [1, 3]);
        assert_eq!(steps(&["broker 2", "group 7"], 5), [1, 3, 291, 294, 297]);
        assert_eq!(steps(&["broker 12"], 1), [2]);
        assert_eq!(steps(&["broker 3"], 1), [298]);
    }
}
