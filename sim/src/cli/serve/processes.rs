//! Keeps the instances of each `[process.NAME]` in the state that the faults require, and restarts those that fail.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tidelog_sim::World;
use tidelog_sim::lab::LabSpec;
use tidelog_sim::lab::serve::ProcessState;

use super::children::{self, ProcessGroup};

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
}

impl Instance {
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
                if std::mem::take(&mut it.has_exited) {
                    restarted.push(it.name.clone());
                }
            }
        }
        Ok(restarted)
    }

    /// Returns the name and a description of each instance that has exited by itself since the last call.
    pub(super) fn exits(&mut self) -> Result<Vec<(String, String)>, String> {
        let mut exits = Vec::new();
        for it in &mut self.instances {
            let Some(status) = it.group.as_mut().and_then(ProcessGroup::status) else { continue };
            it.group = None;
            it.has_exited = true;
            if status.code().is_some_and(|code| NOT_STARTED.contains(&code)) {
                return Err(format!("the `command` of the process {} cannot run; see {}", it.name, it.log.display()));
            }
            it.starts_at = (!status.success()).then(|| Instant::now() + RESTART_DELAY);
            let next = if status.success() { "" } else { ", and restarts in a second" };
            exits.push((it.name.clone(), format!("the process {} {}{next}", it.name, describe(status))));
        }
        Ok(exits)
    }

    /// Returns the name of the instance that has connected from port `from` to port `to`.
    pub(super) fn owner(&self, from: u16, to: u16) -> Option<String> {
        self.instances.iter().find(|it| it.group.is_some())?;
        let inode = children::socket_inode(from, to)?;
        let owns = |it: &&Instance| it.group.as_ref().is_some_and(|group| group.sockets().contains(&inode));
        self.instances.iter().find(owns).map(|it| it.name.clone())
    }

    pub(super) fn groups(&mut self) -> impl Iterator<Item = &mut ProcessGroup> {
        self.instances.iter_mut().filter_map(|it| it.group.as_mut())
    }
}

/// Describes how a program has ended, as a clause that follows its name.
pub(super) fn describe(status: ExitStatus) -> String {
    match (status.code(), std::os::unix::process::ExitStatusExt::signal(&status)) {
        (Some(code), _) => format!("exited with status {code}"),
        (None, signal) => format!("was ended by signal {}", signal.unwrap_or(0)),
    }
}
