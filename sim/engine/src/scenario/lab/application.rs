//! The parts of a [`LabSpec`] that concern the user's application.

use super::LabSpec;
use super::clients::CLIENTS_MAX;
use super::document::{Item, Value};
use super::error::{LabError, quoted};
use super::faults::{LabTarget, Trigger};
use super::processes::ProcessSpec;

impl LabSpec {
    /// Returns the programs that `tidelog-sim serve` starts.
    pub fn processes(&self) -> &[ProcessSpec] {
        &self.processes
    }

    /// Returns each fault as an inline TOML table.
    pub fn fault_texts(&self) -> Vec<String> {
        match self.document.entries().iter().find(|(key, _)| key == "fault") {
            Some((_, Item { value: Value::List(faults), .. })) => faults.iter().map(Item::to_string).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns a copy with one more fault, which is written as an inline table.
    pub(crate) fn with_fault(&self, text: &str) -> Result<Self, LabError> {
        let mut document = self.document.clone();
        let faults = document.entry("fault", Item { value: Value::List(Vec::new()), line: 0 });
        if let Some(Item { value: Value::List(faults), .. }) = faults {
            faults.push(Item::parse_value(text, 0)?);
        }
        Self::new(document)
    }

    pub(crate) fn without_faults(&self) -> Self {
        let mut document = self.document.clone();
        document.take("fault");
        Self::new(document).expect("no other key depends on the faults")
    }

    /// Returns the clients that faults name as a target or in a trigger, each with the line of its fault.
    pub(crate) fn client_names_in_faults(&self) -> impl Iterator<Item = (usize, &str)> {
        self.faults.iter().flat_map(|fault| {
            let target = if let Some(LabTarget::Client(name)) = &fault.target { Some(name) } else { None };
            let sender = if let Trigger::On { client, .. } = &fault.trigger { client.as_ref() } else { None };
            target.into_iter().chain(sender).map(|name| (fault.line, name.as_str()))
        })
    }

    /// Checks that processes fit beside the file's producers and consumers, and returns the names of them all. Each
    /// process is a name, a number of instances and a line.
    pub(crate) fn check_processes<'a>(
        &'a self,
        processes: impl Iterator<Item = (&'a str, u32, usize)>,
    ) -> Result<Vec<&'a str>, LabError> {
        let producers = self.producers.iter().map(|it| it.name.as_str());
        let mut names: Vec<&str> = producers.chain(self.consumers.iter().map(|it| it.name.as_str())).collect();
        let mut count = self.producers.len() as u32 + self.consumers.iter().map(|it| it.instances).sum::<u32>();
        for (name, instances, line) in processes {
            if names.contains(&name) {
                return Err(LabError::new(
                    line,
                    format!("the process {} has the name of another client", quoted(name)),
                ));
            }
            names.push(name);
            count = count.saturating_add(instances);
            if count > CLIENTS_MAX {
                let message =
                    format!("a run may have at most {CLIENTS_MAX} producers, consumers and process instances");
                return Err(LabError::new(line, message));
            }
        }
        Ok(names)
    }
}
