//! The parts of a [`LabSpec`] that concern the user's application.

use tidelog_protocol::kafka::ApiKey;

use super::LabSpec;
use super::clients::CLIENTS_MAX;
use super::document::{Item, Value};
use super::error::{LabError, quoted, suggestion};
use super::faults::{Action, LabFault, LabTarget, Trigger};
use super::measures::Measure;
use super::processes::ProcessSpec;

/// The requests with which a consumer marks its work as done.
const COMMITS: [ApiKey; 3] = [ApiKey::OffsetCommit, ApiKey::EndTxn, ApiKey::ShareAcknowledge];

/// The measures that count only what the file's own consumers receive.
const CONSUMER_MEASURES: [Measure; 6] = [
    Measure::Received,
    Measure::Redelivered,
    Measure::Missed,
    Measure::DeliveryP50,
    Measure::DeliveryP99,
    Measure::DeliveryMax,
];

impl LabSpec {
    /// Whether `serve` runs a schema registry.
    pub fn has_schema_registry(&self) -> bool {
        self.has_schema_registry
    }

    /// Whether the file has an `[expect]` table with a bound.
    pub fn has_expectations(&self) -> bool {
        !self.expectations.is_empty()
    }

    /// Checks that the faults and expectations mean something in a run with an application.
    pub fn check_for_application(&self) -> Result<(), LabError> {
        for (line, name) in self.client_names_in_faults() {
            let owner = self.processes.iter().find(|it| it.instance_names().any(|instance| instance == name));
            if let (Some(process), false) = (owner, self.is_process(name)) {
                let message =
                    format!("a fault cannot name the instance `{name}`; name its process, `{}`", process.name);
                return Err(LabError::new(line, message));
            }
        }
        match self.expectations.iter().find(|it| CONSUMER_MEASURES.contains(&it.measure)) {
            Some(expectation) if self.consumers.is_empty() => Err(LabError::new(
                self.line_of("expect"),
                format!(
                    "`expect.{}` counts only the file's consumers, and the file has none; check what the application \
                     receives in your test",
                    expectation.key
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Returns a note about each kill that looks like a crash before a commit, but lets the commit arrive.
    pub fn notes_on_kills(&self) -> Vec<String> {
        let note = |(number, fault): (usize, &LabFault)| match (&fault.trigger, fault.action, &fault.target) {
            (Trigger::On { request, after: 0, before: None, .. }, Action::Kill, Some(LabTarget::Client(_)))
                if COMMITS.contains(request) =>
            {
                Some(format!(
                    "the broker still applies the {request:?} request that triggers fault {number}. For a crash \
                     between the work and its commit, add `before = true` to `on`; `before = false` hides this note."
                ))
            }
            _ => None,
        };
        (1..).zip(&self.faults).filter_map(note).collect()
    }
}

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
        self.faults.iter().flat_map(|fault| fault.client_names().map(|name| (fault.line, name)))
    }

    pub(crate) fn is_process(&self, name: &str) -> bool {
        self.processes.iter().any(|process| process.name == name)
    }

    fn line_of(&self, key: &str) -> usize {
        self.document.entries().iter().find(|(known, _)| known == key).map_or(0, |(_, item)| item.line)
    }

    /// Refuses the uses of `before` and of the registry that cannot work.
    pub(super) fn check_application_faults(&self) -> Result<(), LabError> {
        for fault in &self.faults {
            if let Some(problem) = problem_of_before(fault).or_else(|| self.problem_with_registry(fault)) {
                return Err(LabError::new(fault.line, problem));
            }
        }
        Ok(())
    }

    fn problem_with_registry(&self, fault: &LabFault) -> Option<String> {
        let is_outage = matches!(fault.action, Action::RegistryOutage(_));
        let has_schema = fault.record.as_ref().is_some_and(|record| record.schema.is_some());
        if (is_outage || has_schema) && !self.has_schema_registry {
            return Some(format!("{} needs `schema_registry = true` at the top of the file", quoted(&fault.label)));
        }
        let names: Vec<&str> = self.processes.iter().map(|it| it.name.as_str()).collect();
        let problem = "the target of `registry_outage` must be `client:NAME` for a [process.NAME]";
        match &fault.target {
            _ if !is_outage => None,
            Some(LabTarget::Client(name)) if self.is_process(name) => None,
            Some(LabTarget::Client(name)) => Some(format!("{problem}; {}", suggestion(name, &names))),
            Some(_) => Some(problem.to_owned()),
            None => None,
        }
    }

    /// Refuses a schema registry, for any run but one of `serve`.
    pub(crate) fn check_without_registry(&self) -> Result<(), LabError> {
        if self.has_schema_registry {
            return Err(LabError::new(
                self.line_of("schema_registry"),
                "only `tidelog-sim serve` runs a schema registry",
            ));
        }
        Ok(())
    }

    /// Refuses what only an application can notice.
    pub(super) fn check_without_application(&self) -> Result<(), LabError> {
        self.check_without_registry()?;
        let Some(fault) = self.faults.iter().find(|fault| fault.record.is_some()) else { return Ok(()) };
        let message = format!("`{}` needs an application; use `tidelog-sim serve` or a Rust test", fault.label);
        Err(LabError::new(fault.line, message))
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

impl LabFault {
    /// Returns the clients that it names as its target or in its trigger.
    pub(crate) fn client_names(&self) -> impl Iterator<Item = &str> {
        let target = if let Some(LabTarget::Client(name)) = &self.target { Some(name) } else { None };
        let sender = if let Trigger::On { client, .. } = &self.trigger { client.as_ref() } else { None };
        target.into_iter().chain(sender).map(String::as_str)
    }
}

fn problem_of_before(fault: &LabFault) -> Option<String> {
    let Trigger::On { before: Some(true), client, after, .. } = &fault.trigger else { return None };
    let problem = match (fault.action, &fault.target) {
        _ if *after > 0 => "cannot be combined with `after`",
        (Action::Kill, Some(LabTarget::Client(name))) if client.as_ref().is_none_or(|it| it == name) => return None,
        (Action::Kill, Some(LabTarget::Client(_))) => "kills the sender, so `on.client` must name the target",
        _ => "is a crash of the request's sender, so it needs `kind = \"kill\"` and `target = \"client:NAME\"`",
    };
    Some(format!("`before = true` {problem}"))
}
