//! A lab run in the saved-run format. Its `lab` lines hold the tables of the file, without the sweep:
//!
//! ```text
//! tidelog-sim 2
//! scenario seed 7
//! lab topic.orders { partitions = 3 }
//! lab fault+ { at = "5s", kind = "kill", target = "leader:orders-0" }
//! end
//! ```

use tidelog_text::content_lines;

use super::traffic::{self, TrafficReader};
use crate::saved::failure::{self, END, HEADER, SavedFailure};
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::document::{Item, NAMED_TABLES, Value};
use crate::scenario::lab::error::{LabError, quoted};
use crate::world::lab::outside::Traffic;
use crate::world::{Options, World};

/// One point of an experiment and one seed.
#[derive(Clone, Debug)]
pub struct SavedRun {
    /// The settings.
    pub spec: LabSpec,
    /// The seed.
    pub seed: u64,
    /// The traffic that outside clients have sent, if `tidelog-sim serve` recorded the run.
    pub traffic: Option<Traffic>,
    /// The name of the Rust test that has saved the run. Only that test has the application to replay it with.
    pub test: Option<String>,
}

impl SavedRun {
    /// Combines settings with a seed.
    pub fn new(spec: LabSpec, seed: u64) -> Self {
        Self { spec, seed, traffic: None, test: None }
    }

    /// The first line of a run that `tidelog-sim serve` has recorded. Such a file can be large.
    pub const RECORDING_COMMENT: &str = "# Recorded by tidelog-sim serve.\n";

    /// Creates the world of this run.
    pub fn world(&self, options: Options) -> World {
        match &self.traffic {
            Some(traffic) => World::with_traffic(&self.spec, self.seed, traffic.clone(), options),
            None => World::with_lab(&self.spec, self.seed, options),
        }
    }

    /// Whether a saved run has `lab` lines, so that [`SavedRun::parse`] must read it instead of [`failure::parse`].
    pub fn is_lab_run(text: &str) -> bool {
        content_lines(text).any(|(line, _)| matches!(failure::split_line(line), Some(("lab", ..))))
    }

    /// Formats the run and, if given, how it failed.
    pub fn write(&self, saved_failure: Option<&SavedFailure>) -> String {
        let mut lines = Vec::new();
        for (key, item) in self.spec.document.entries() {
            match &item.value {
                Value::List(items) => lines.extend(items.iter().map(|item| format!("lab {key}+ {item}\n"))),
                Value::Table(named) if NAMED_TABLES.contains(&key.as_str()) => {
                    lines.extend(named.iter().map(|(name, item)| format!("lab {key}.{name} {item}\n")));
                }
                _ => lines.push(format!("lab {key} {item}\n")),
            }
        }
        if lines.is_empty() {
            lines.push("lab cluster {}\n".to_owned());
        }
        lines.extend(self.test.iter().map(|name| format!("application test {}\n", tidelog_text::escape(name))));
        lines.extend(self.traffic.iter().map(traffic::write));
        let comment = if self.traffic.is_some() { Self::RECORDING_COMMENT } else { "" };
        let failed = saved_failure.map(SavedFailure::write).unwrap_or_default();
        format!("{comment}{HEADER}\nscenario seed {}\n{}{failed}{END}\n", self.seed, lines.concat())
    }

    /// Parses and validates a saved lab run. [`SavedFailure::read`] reads its `failed` lines.
    ///
    /// # Errors
    ///
    /// Returns the first mistake.
    pub fn parse(text: &str) -> Result<Self, LabError> {
        let mut document = Item::empty_table(0);
        let mut seed = None;
        let mut test = None;
        let mut traffic = TrafficReader::default();
        for (line, number) in failure::body_lines(text).map_err(|message| LabError::new(0, message))? {
            let unexpected = || {
                let message = format!("expected `scenario seed NUMBER`, `lab` or `failed`, found {}", quoted(line));
                LabError::new(number, message)
            };
            match failure::split_line(line) {
                Some(("scenario", "seed", value)) if seed.is_none() => {
                    seed = Some(value.parse().map_err(|_| unexpected())?);
                }
                Some(("failed", "by" | "mutant" | "course", _)) => {}
                Some(("application", "test", name)) => test = Some(name.to_owned()),
                Some(("serve", name, value)) => traffic.line(name, value, number)?,
                Some(("lab", key, value)) => insert(&mut document, key, Item::parse_value(value, number)?)
                    .ok_or_else(|| LabError::new(number, format!("{} is already set", quoted(key))))?,
                _ => return Err(unexpected()),
            }
        }
        let seed = seed.ok_or_else(|| LabError::new(0, "the run has no line `scenario seed NUMBER`"))?;
        let spec = LabSpec::new(document)?;
        Ok(Self { traffic: traffic.finish(spec.brokers())?, spec, seed, test })
    }
}

/// Adds the value of a `lab` line. Returns `None` if an earlier line conflicts with it.
fn insert(document: &mut Item, key: &str, item: Item) -> Option<()> {
    let line = item.line;
    if let Some(list) = key.strip_suffix('+') {
        let list = document.entry(list, Item { value: Value::List(Vec::new()), line })?;
        let Value::List(items) = &mut list.value else { return None };
        items.push(item);
        return Some(());
    }
    let entry = match key.split_once('.') {
        Some((table, name)) => document.entry(table, Item::empty_table(line))?.entry(name, item)?,
        None => document.entry(key, item)?,
    };
    (entry.line == line).then_some(())
}
