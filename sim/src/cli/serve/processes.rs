//! Keeps the instances of each `[process.NAME]` in the state that the faults require, and restarts those that fail.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tidelog_sim::World;
use tidelog_sim::lab::LabSpec;
use tidelog_sim::lab::serve::ProcessState;

use super::children::{self, ProcessGroup};
use super::logs;

/// The time until an instance that has failed starts again.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The statuses with which the shell reports that it cannot execute or find a program.
const NOT_STARTED: [i32; 2] = [126, 127];

/// The variables that all programs of a run get.
pub(super) type Environment = Vec<(&'static str, std::ffi::OsString)>;

#[derive(Debug)]
struct Instance {
    name: String,
    number: u32,
    command: Vec<String>,
    log: PathBuf,
    group: Option<ProcessGroup>,
    /// The state that has been brought about.
    state: ProcessState,
    /// When it may start. `None` once it has exited with status 0.
    starts_at: Option<Instant>,
    /// Whether it has exited by itself, and has not restarted since.
    has_exited: bool,
    /// The number of kills at the latest request to stop. Another kill ends that request.
    stops_at: Option<u64>,
    /// Whether it has received SIGTERM since its start.
    is_stopping: bool,
    has_connected: bool,
    started: Instant,
    failure: Option<Failure>,
}

/// The latest time that an instance has failed by itself.
#[derive(Debug)]
struct Failure {
    /// The number of failures so far.
    count: u32,
    /// How long it had run.
    after: Duration,
    /// The end of its log at that time.
    lines: Vec<String>,
}

impl Instance {
    fn stop_if_due(&mut self) {
        if let Some(group) = &mut self.group
            && self.stops_at == Some(self.state.kills)
            && !std::mem::replace(&mut self.is_stopping, true)
        {
            group.signal(Signal::TERM);
        }
    }

    fn spawn(&self, directory: &Path, environment: &Environment) -> Result<ProcessGroup, String> {
        let log = || File::options().create(true).append(true).open(&self.log);
        let spawn = || {
            let mut command = Command::new(&self.command[0]);
            command.args(&self.command[1..]).current_dir(directory).envs(environment.clone());
            command.env("TIDELOG_LAB_INSTANCE", self.number.to_string());
            ProcessGroup::spawn(command.stdin(Stdio::null()).stdout(log()?).stderr(log()?))
        };
        spawn().map_err(|error| format!("cannot start the process {}: {error}; check its `command`", self.name))
    }
}

#[derive(Debug)]
pub(super) struct Processes {
    instances: Vec<Instance>,
    /// The working directory of the processes.
    directory: PathBuf,
    environment: Environment,
}

impl Processes {
    /// Starts nothing yet. The output of each instance goes to a file in `logs`.
    pub(super) fn new(spec: &LabSpec, directory: &Path, logs: &Path, environment: Environment) -> Self {
        let mut instances = Vec::new();
        for process in spec.processes() {
            instances.extend((1..).zip(process.instance_names()).map(|(number, name)| Instance {
                log: logs.join(format!("{name}.log")),
                name,
                number,
                command: process.command.clone(),
                group: None,
                state: ProcessState::default(),
                starts_at: Some(Instant::now()),
                has_exited: false,
                stops_at: None,
                is_stopping: false,
                has_connected: false,
                started: Instant::now(),
                failure: None,
            }));
        }
        Self { instances, directory: directory.to_owned(), environment }
    }

    /// Kills, pauses, resumes and starts instances. Returns the names of those that restart after their own exit.
    pub(super) fn follow(&mut self, world: &World) -> Result<Vec<String>, String> {
        let mut restarted = Vec::new();
        for it in &mut self.instances {
            let wanted = world.process_state(&it.name);
            let before = std::mem::replace(&mut it.state, wanted);
            if wanted.kills != before.kills {
                it.group = None;
            }
            if let Some(group) = &mut it.group
                && wanted.is_paused != before.is_paused
            {
                group.signal(if wanted.is_paused { Signal::STOP } else { Signal::CONT });
            }
            let is_due = it.starts_at.is_some_and(|at| at <= Instant::now());
            if it.group.is_none() && is_due && !wanted.is_down && !wanted.is_paused {
                it.group = Some(it.spawn(&self.directory, &self.environment)?);
                it.started = Instant::now();
                it.is_stopping = false;
                if std::mem::take(&mut it.has_exited) {
                    restarted.push(it.name.clone());
                }
            }
            it.stop_if_due();
        }
        Ok(restarted)
    }

    /// Starts the graceful stop of an instance.
    pub(super) fn stop(&mut self, name: &str, kills: u64) {
        if let Some(it) = self.instances.iter_mut().find(|it| it.name == name) {
            it.stops_at = Some(kills);
            it.stop_if_due();
        }
    }

    /// Returns the name and a description of each instance that has exited since the last call.
    pub(super) fn exits(&mut self) -> Result<Vec<(String, String)>, String> {
        let mut exits = Vec::new();
        for it in &mut self.instances {
            let Some(group) = &mut it.group else { continue };
            let Some(status) = group.status() else { continue };
            // SIGTERM ends a shell at once, while the program that it has started is still cleaning up.
            if it.is_stopping && !group.has_ended() {
                continue;
            }
            it.group = None;
            if status.code().is_some_and(|code| NOT_STARTED.contains(&code)) {
                return Err(format!("the `command` of the process {} cannot run; see {}", it.name, it.log.display()));
            }
            let has_failed = !(status.success() || it.is_stopping && is_terminated(status));
            if has_failed {
                let count = it.failure.as_ref().map_or(0, |failure| failure.count) + 1;
                it.failure = Some(Failure { count, after: it.started.elapsed(), lines: logs::last_lines(&it.log) });
            }
            if !it.is_stopping {
                it.has_exited = true;
                it.starts_at = has_failed.then(|| Instant::now() + RESTART_DELAY);
            }
            let next = match (it.is_stopping, has_failed) {
                (false, false) => String::new(),
                (false, true) => format!(", and restarts in a second; see {}", it.log.display()),
                (true, false) => " in a graceful stop".to_owned(),
                (true, true) => format!(" in a graceful stop; see {}", it.log.display()),
            };
            exits.push((it.name.clone(), format!("the process {} {}{next}", it.name, describe(status))));
        }
        Ok(exits)
    }

    /// Returns a sentence about each instance that has failed by itself, and the end of its log at the latest failure.
    pub(super) fn failures(&self) -> impl Iterator<Item = (String, Vec<String>)> {
        self.instances.iter().filter_map(|it| {
            let Failure { count, lines, .. } = it.failure.as_ref()?;
            let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
            let text = format!("process {} failed {times}; see {}", it.name, it.log.display());
            Some((text, lines.clone()))
        })
    }

    /// Returns an error message if an instance keeps failing before it connects, so that it has not been tested.
    pub(super) fn never_started(&self) -> Option<String> {
        let keeps_failing = |it: &&Instance| {
            let has_recovered = |failure: &Failure| match it.group {
                Some(_) => it.started.elapsed() > failure.after + RESTART_DELAY,
                None => it.starts_at.is_none(),
            };
            !it.has_connected && it.failure.as_ref().is_some_and(|failure| !has_recovered(failure))
        };
        // Other systems do not tell which process has connected.
        let it = self.instances.iter().find(|it| cfg!(target_os = "linux") && keeps_failing(it))?;
        Some(format!(
            "the process {} fails before it connects, so it was not tested; see {}",
            it.name,
            it.log.display()
        ))
    }

    /// Returns the name of the instance that has connected from port `from` to port `to`.
    pub(super) fn owner(&mut self, from: u16, to: u16) -> Option<String> {
        self.instances.iter().find(|it| it.group.is_some())?;
        let inode = children::socket_inode(from, to)?;
        let owns = |it: &&mut Instance| it.group.as_ref().is_some_and(|group| group.sockets().contains(&inode));
        let owner = self.instances.iter_mut().find(owns)?;
        owner.has_connected = true;
        Some(owner.name.clone())
    }

    pub(super) fn groups(&mut self) -> impl Iterator<Item = &mut ProcessGroup> {
        self.instances.iter_mut().filter_map(|it| it.group.as_mut())
    }
}

/// Whether SIGTERM has ended a program. Shells and the JVM report that with the status 128 + 15.
fn is_terminated(status: ExitStatus) -> bool {
    let term = Signal::TERM.as_raw();
    status.signal() == Some(term) || status.code() == Some(128 + term)
}

/// Describes how a program has ended, as a clause that follows its name.
pub(super) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with status {code}"),
        (None, signal) => format!("was ended by signal {}", signal.unwrap_or(0)),
    }
}
