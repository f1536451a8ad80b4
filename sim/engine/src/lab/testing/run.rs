//! One run of a test: what the test declares, and its execution.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use tidelog_client::{Config, Consumed};
use tidelog_properties::Details;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::journal::Journal;
use super::observer::{Condition, Observer, Records};
use super::process::{Instance, LabKafka, Start};
use crate::panics::catch_panic;
use crate::random::streams;
use crate::report::verdict::Outcome;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::error::{LabError, quoted, suggestion};
use crate::scenario::lab::values;
use crate::workload::lab::{connected, own_config};
use crate::workload::program::Program;
use crate::world::lab::application::ApplicationFailure;
use crate::world::lab::measurements::Measurements;
use crate::world::{Options, World};

/// The most kills and exits that the report of a failure names as facts.
const PROCESS_FACTS_MAX: usize = 3;

type Check = Box<dyn FnOnce(&End)>;

/// The application and the checks of one run. The closure of [`Lab::run`](super::Lab::run) declares them anew for
/// every run.
pub struct Run {
    seed: u64,
    processes: Vec<Declared>,
    faults: Vec<String>,
    conditions: Vec<Condition>,
    checks: Vec<(String, Check)>,
}

struct Declared {
    name: String,
    instances: u32,
    is_job: bool,
    start: Start,
    config: Config,
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("seed", &self.seed).finish_non_exhaustive()
    }
}

/// The state of the cluster at the end of a run.
#[derive(Debug)]
pub struct End {
    records: Records,
    measurements: Measurements,
}

impl End {
    /// Returns what a `read_committed` consumer gets from a topic, ordered by partition and offset.
    ///
    /// # Panics
    ///
    /// If the topic does not exist.
    #[track_caller]
    pub fn committed_records(&self, topic: &str) -> &[Consumed] {
        match self.records.get(topic) {
            Some(records) => records,
            None => {
                panic!("there is no topic {}; {}", quoted(topic), suggestion(topic, &Vec::from_iter(self.topics())))
            }
        }
    }

    /// Returns the names of all topics but the internal ones.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.records.keys().map(String::as_str)
    }

    /// Returns the measures of the file's own producers and consumers, and the faults that fired.
    pub fn measurements(&self) -> &Measurements {
        &self.measurements
    }
}

/// A finished run.
pub(super) struct Executed {
    pub(super) outcome: Outcome,
    pub(super) world: World,
    pub(super) journal: Rc<RefCell<Journal>>,
}

impl Run {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, processes: Vec::new(), faults: Vec::new(), conditions: Vec::new(), checks: Vec::new() }
    }

    /// Returns the seed of this run.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Adds instances of a process that is meant to run forever. Faults name it as `client:NAME`.
    ///
    /// `start` is called for each instance at the start of the experiment, after each kill, and a second after the
    /// future has returned. Returns the settings of its client, of which the lab sets the bootstrap servers, the client
    /// id and the seed.
    pub fn process<F>(&mut self, name: &str, instances: u32, start: impl Fn(LabKafka) -> F + 'static) -> &mut Config
    where
        F: Future<Output: fmt::Debug> + 'static,
    {
        let start: Start = Rc::new(move |kafka| {
            let future = start(kafka);
            Box::pin(async move { Err(format!("{:?}", future.await)) })
        });
        self.declare(name, instances, false, start)
    }

    /// Like [`Run::process`], for one instance that starts again only until it has returned `Ok`. The run waits for
    /// that.
    pub fn job<F, E: fmt::Debug>(&mut self, name: &str, start: impl Fn(LabKafka) -> F + 'static) -> &mut Config
    where
        F: Future<Output = Result<(), E>> + 'static,
    {
        let start: Start = Rc::new(move |kafka| {
            let future = start(kafka);
            Box::pin(async move { future.await.map_err(|error| format!("Err({error:?})")) })
        });
        self.declare(name, 1, true, start)
    }

    fn declare(&mut self, name: &str, instances: u32, is_job: bool, start: Start) -> &mut Config {
        let position = self.processes.len();
        self.processes.push(Declared {
            name: name.to_owned(),
            instances,
            is_job,
            start,
            config: Config::new(Vec::new()),
        });
        &mut self.processes[position].config
    }

    /// Adds a fault to those of the file. It is written as an inline table, such as
    /// `{ every = "4s", kind = "kill", target = "client:billing" }`.
    pub fn fault(&mut self, fault: &str) {
        self.faults.push(fault.to_owned());
    }

    /// Delays the checks until a consumer group has committed every record of a topic. The run fails if that takes
    /// longer than `settle` after the faults.
    pub fn wait_for_group(&mut self, group: &str, topic: &str) {
        self.conditions.push(Condition::Group { group: group.to_owned(), topic: topic.to_owned() });
    }

    /// Like [`Run::wait_for_group`], for any condition on the application's state.
    pub fn wait_until(&mut self, name: &str, condition: impl Fn() -> bool + 'static) {
        self.conditions.push(Condition::Custom { name: name.to_owned(), holds: Box::new(condition) });
    }

    /// Adds a check, which fails by panicking. The shrinker keeps a run only if the check of this name still fails.
    pub fn check(&mut self, name: &str, check: impl FnOnce(&End) + 'static) {
        self.checks.push((name.to_owned(), Box::new(check)));
    }

    /// Returns the file's settings with this run's faults, after it has checked the processes against them.
    pub(super) fn complete(&self, spec: &LabSpec) -> Result<LabSpec, LabError> {
        let spec = self.faults.iter().try_fold(spec.clone(), |spec, fault| spec.with_fault(fault))?;
        self.validate(&spec)?;
        Ok(spec)
    }

    pub(super) fn validate(&self, spec: &LabSpec) -> Result<(), LabError> {
        if let Some(process) = spec.processes.first() {
            let message = "only `tidelog-sim serve` starts a [process]; a Rust test declares it with `Run::process`";
            return Err(LabError::new(process.line, message));
        }
        spec.check_without_registry()?;
        spec.check_for_application()?;
        for it in &self.processes {
            let invalid = |reason: &str| LabError::new(0, format!("invalid process {}: {reason}", quoted(&it.name)));
            values::name(&it.name).map_err(|reason| invalid(&reason.0))?;
            if it.instances == 0 {
                return Err(invalid("it needs at least one instance"));
            }
        }
        let names = spec.check_processes(self.processes.iter().map(|it| (it.name.as_str(), it.instances, 0)))?;
        if let Some((line, name)) = spec.client_names_in_faults().find(|(_, name)| !names.contains(name)) {
            let message = format!("unknown client {} in a fault; {}", quoted(name), suggestion(name, &names));
            return Err(LabError::new(line, message));
        }
        Ok(())
    }

    /// Simulates the run. `violation` is that of an earlier run of the same seed, for a recording.
    pub(super) fn execute(self, spec: &LabSpec, violation: Option<&Details>) -> Executed {
        let journal = Rc::new(RefCell::new(Journal::default()));
        let mut world = World::with_lab(spec, self.seed, Options { course: true, ..Options::default() });
        if violation.is_some() {
            world.start_recording(violation);
        }
        let programs = self.programs(spec, &journal);
        let ((observer, own_journal), program) = observe(self.conditions, spec, self.seed, &journal);
        world.add_application(programs, Some(program));
        let finish = || {
            world.run();
            let end = observer.records.take().zip(world.measurements());
            let failure = journal.borrow_mut().failure.take().or_else(|| own_journal.borrow_mut().failure.take());
            let failures = match (failure, end) {
                (Some(failure), _) => vec![failure],
                (None, Some((records, measurements))) => run_checks(self.checks, &End { records, measurements }),
                (None, None) => Vec::from_iter(world.has_started().then(unfinished)),
            };
            let facts = &journal.borrow().facts;
            for mut failure in failures {
                let latest = facts[facts.len().saturating_sub(PROCESS_FACTS_MAX)..].iter().cloned();
                failure.details = failure.details.facts(latest);
                world.fail_application(failure);
            }
            world.outcome()
        };
        let outcome = catch_panic(finish).unwrap_or_else(|message| world.panicked(&message));
        Executed { outcome, world, journal }
    }

    fn programs(&self, spec: &LabSpec, journal: &Rc<RefCell<Journal>>) -> Vec<(String, Box<dyn Program>)> {
        let mut rng = Rng::stream(self.seed, &[streams::APPLICATION]);
        let mut programs: Vec<(String, Box<dyn Program>)> = Vec::new();
        for it in &self.processes {
            for instance in 1..=it.instances {
                let config = Config { client_id: format!("{}-{instance}", it.name), ..it.config.clone() };
                let config = connected(config, spec, &mut rng);
                let process = Instance::workload(config, instance, it.is_job, it.start.clone(), journal.clone());
                programs.push((it.name.clone(), process));
            }
        }
        programs
    }
}

/// An observer, and the journal of its own calls, which are not the application's.
type Observed = (Rc<Observer>, Rc<RefCell<Journal>>);

fn observe(
    conditions: Vec<Condition>,
    spec: &LabSpec,
    seed: u64,
    journal: &Rc<RefCell<Journal>>,
) -> (Observed, Box<dyn Program>) {
    let settle = Duration(spec.settle);
    let observer = Rc::new(Observer { conditions, settle, journal: journal.clone(), records: RefCell::new(None) });
    let shared = observer.clone();
    let start: Start = Rc::new(move |kafka| {
        let observer = shared.clone();
        Box::pin(async move {
            observer.run(kafka).await;
            Ok(())
        })
    });
    let config = Config { fetch_max_wait: Duration::from_millis(10), ..own_config("lab-observer", spec, seed) };
    let own_journal = Rc::new(RefCell::new(Journal::default()));
    let process = Instance::workload(config, 0, true, start, own_journal.clone());
    ((observer, own_journal), process)
}

fn run_checks(checks: Vec<(String, Check)>, end: &End) -> Vec<ApplicationFailure> {
    let run = |(name, check): (String, Check)| {
        let panic = catch_panic(|| check(end)).err()?;
        let observed = panic.split_whitespace().collect::<Vec<_>>().join(" ");
        let details = Details::new(format!("the check `{name}` passes"), observed);
        Some(ApplicationFailure { message: format!("The check `{name}` failed"), name, details })
    };
    checks.into_iter().filter_map(run).collect()
}

/// The failure of a run that never reached its checks. An oracle's finding comes first, if there is one.
fn unfinished() -> ApplicationFailure {
    ApplicationFailure {
        name: "finished".to_owned(),
        message: "The checks could not run, because the application keeps the file's producers or consumers from \
                  finishing, or the topics from being read"
            .to_owned(),
        details: Details::new("the run finishes within `settle`", "it does not"),
    }
}
