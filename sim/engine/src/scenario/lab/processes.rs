//! The tables `[process.NAME]`: the programs that `tidelog-sim serve` starts, and that faults can stop, kill and pause.

use super::clients::{CLIENTS_MAX, Context};
use super::document::Value;
use super::error::LabError;
use super::life::Life;
use super::racks::Location;
use super::section::Section;
use super::values;

/// A program of the application, in one or more instances.
#[derive(Clone, Debug)]
pub struct ProcessSpec {
    /// The name by which faults refer to all its instances.
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The number of instances.
    pub instances: u32,
    pub(crate) life: Life,
    pub(crate) location: Location,
    pub(crate) line: usize,
}

impl ProcessSpec {
    pub(super) fn read(name: &str, section: &mut Section<'_>, context: Context<'_>) -> Result<Self, LabError> {
        let instances = section.or("instances", 1, |text| values::integer(text, 1, CLIENTS_MAX.into()))?;
        let life = Life::read(section, context.duration, Some("10s"))?;
        let location = context.racks.read_location(section)?;
        let Some(item) = section.item("command") else {
            return Err(section.missing(&["command"], section.error("command", "is missing")));
        };
        section.note("command", item);
        let command = match &item.value {
            Value::Text(line) if !line.trim().is_empty() => Some(["/bin/sh", "-c", line].map(str::to_owned).to_vec()),
            Value::List(words) if !words.is_empty() => words.iter().map(|it| it.scalar().map(str::to_owned)).collect(),
            _ => None,
        };
        let command = command.ok_or_else(|| {
            section.error("command", "must be a line for the shell, or a list of a program and its arguments")
        })?;
        Ok(Self { name: name.to_owned(), command, instances, life, location, line: section.line_of("") })
    }

    /// Returns the names of the instances: `NAME-1`, `NAME-2` and so on.
    pub fn instance_names(&self) -> impl Iterator<Item = String> {
        (1..=self.instances).map(|instance| format!("{}-{instance}", self.name))
    }
}
