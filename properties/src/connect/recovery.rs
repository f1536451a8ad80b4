//! Checks that the workers run exactly the configured tasks within a time limit.

use crate::{DetailedViolation, Details, Fact, Subject};

/// Checks the rule `recovery` after one event, such as the loss of a worker.
#[derive(Clone, Copy, Debug)]
pub struct Recovery {
    event: &'static str,
    since: u64,
    limit: u64,
}

impl Recovery {
    /// Starts to measure at the time `since`. `event` completes the phrase "10 s after ...".
    pub fn new(event: &'static str, since: u64, limit: u64) -> Self {
        Self { event, since, limit }
    }

    /// Returns whether each of the `expected` tasks runs exactly once, and no other does. `expected` is `None` while the
    /// workers do not answer.
    ///
    /// # Errors
    ///
    /// Returns a violation if that is not so and the time is up.
    pub fn check(
        &self,
        now: u64,
        expected: Option<&[String]>,
        running: &[String],
    ) -> Result<bool, Box<DetailedViolation>> {
        let instances = |task: &String| running.iter().filter(|other| *other == task).count();
        let problem = match expected {
            None => Some("the workers do not answer REST requests".to_owned()),
            Some(expected) => expected.iter().chain(running).find_map(|task| match instances(task) {
                0 => Some(format!("{task} is not running")),
                1 if expected.contains(task) => None,
                1 => Some(format!("{task} is still running")),
                count => Some(format!("{task} is running {count} times")),
            }),
        };
        match problem {
            Some(problem) if now > self.since + self.limit => {
                let sentence = format!("{} ms after {}, {problem}.", self.limit / 1_000, self.event);
                let details =
                    Details::new(format!("every configured task runs once within {} ms", self.limit / 1_000), &problem)
                        .about([Subject::Connect])
                        .fact(Fact::new(self.since, format!("The time limit starts: {}", self.event)))
                        .fact(Fact::new(now, format!("The deadline passes, and {problem}")));
                Err(Box::new(DetailedViolation::new("recovery", sentence, details)))
            }
            problem => Ok(problem.is_none()),
        }
    }
}
