//! One run of `serve`: advances virtual time with the wall clock, and carries bytes between the sockets and the world.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use rustix::process::Signal;
use tidelog_sim::lab::SavedRun;
use tidelog_sim::lab::serve::{Input, Output, Traffic};
use tidelog_sim::{Options, Outcome, World, catch_panic};

use super::children::ProcessGroup;
use super::logs::{self, CommandOutput};
use super::memory::Memory;
use super::processes::{self, Environment, Processes};
use super::sockets::Sockets;
use crate::cli::args::Serve;
use crate::cli::pool;

/// The most virtual time between two looks at the sockets, in microseconds.
const SLICE: u64 = 50_000;
/// The interval at which exits and the use of memory are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The lag from which the user is warned, in microseconds.
const LAG_MAX: u64 = 1_000_000;
/// How long the command and the processes may take to exit after an interrupt.
const GRACE: Duration = Duration::from_secs(3);
/// The most warnings about invalid requests.
const WARNINGS_MAX: usize = 20;

/// Why the application's part of a run has ended.
enum Ending {
    /// The command has exited, or the server was stopped. It has a description of the command's failure.
    Finished(Option<String>),
    /// An oracle has failed.
    Violation,
    Interrupted,
}

/// The state that all runs of one `serve` command share.
pub(super) struct Server<'a> {
    pub(super) args: &'a Serve,
    /// The number of the signal that has interrupted `serve`, or 0.
    pub(super) signal: &'a AtomicUsize,
}

impl Server<'_> {
    /// Runs the application once, with its files in `directory`. Returns `None` if the command was interrupted.
    pub(super) fn run(
        &self,
        run: &SavedRun,
        directory: &Path,
        is_quiet: bool,
    ) -> Result<Option<(SavedRun, Outcome)>, String> {
        let brokers = run.spec.scenario(run.seed).brokers;
        let sockets = Sockets::reserve(brokers, run.spec.has_schema_registry(), self.args.port)?;
        let wall = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let traffic = Traffic::new(sockets.ports(), i64::try_from(wall.as_millis()).unwrap_or(0));
        let options = Options { mutants: self.args.plant.mutants()?, ..Options::default() };
        let mut world = World::with_traffic(&run.spec, run.seed, traffic, options);
        let mut environment: Environment = vec![
            ("BOOTSTRAP_SERVERS", sockets.bootstrap_servers().into()),
            ("TIDELOG_LAB_SEED", run.seed.to_string().into()),
            ("TIDELOG_LAB_DIR", directory.join("data").into()),
        ];
        environment.extend(sockets.registry_url().map(|url| ("SCHEMA_REGISTRY_URL", url.into())));
        let beside_file = self.args.file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let processes =
            Processes::new(&run.spec, beside_file.unwrap_or(Path::new(".")), directory, environment.clone());
        let mut session = Session {
            server: self,
            sockets,
            processes,
            command: None,
            output: None,
            warnings: BTreeSet::new(),
            has_lagged: false,
            memory: Memory::default(),
        };
        let ending = catch_panic(|| {
            world.run_until_ready();
            if world.has_ended() {
                return Ok(Ending::Violation);
            }
            session.sockets.listen(|broker| world.accepts_clients(broker))?;
            session.start_command(environment, directory, is_quiet)?;
            session.follow_wall_clock(&mut world)
        });
        if self.signal.load(Ordering::Relaxed) != 0 {
            session.terminate();
        }
        let logs = session.into_logs(is_quiet);
        let outcome = match ending {
            Err(message) => world.panicked(&message),
            Ok(ending) => {
                match ending? {
                    Ending::Finished(failure) => {
                        logs.into_iter().for_each(|log| world.apply(log));
                        world.apply(Input::Finish { failure });
                    }
                    Ending::Violation => {}
                    Ending::Interrupted => return Ok(None),
                }
                pool::finish(&mut world)
            }
        };
        if let (Some(measurements), false) = (world.measurements(), is_quiet) {
            measurements.warnings().iter().for_each(|warning| eprintln!("warning: {warning}"));
        }
        if !is_quiet {
            // A failure ends the faults early, so only a kill in place of a graceful stop is news then.
            let is_news = |warning: &&String| outcome.code() == 0 || warning.ends_with(World::KILLED);
            world.weak_faults().iter().filter(is_news).for_each(|warning| eprintln!("warning: {warning}"));
        }
        let mut recorded = run.clone();
        recorded.traffic = Some(world.traffic());
        Ok(Some((recorded, outcome)))
    }
}

struct Session<'a> {
    server: &'a Server<'a>,
    command: Option<ProcessGroup>,
    output: Option<CommandOutput>,
    processes: Processes,
    sockets: Sockets,
    /// The warnings about invalid requests so far. Each is printed once.
    warnings: BTreeSet<String>,
    has_lagged: bool,
    memory: Memory,
}

impl Session<'_> {
    /// Starts the command with its log in `directory`. Without a command, prints the addresses.
    fn start_command(&mut self, environment: Environment, directory: &Path, is_quiet: bool) -> Result<(), String> {
        let Some((program, arguments)) = self.server.args.command.split_first() else {
            println!("BOOTSTRAP_SERVERS={}", self.sockets.bootstrap_servers());
            self.sockets.registry_url().inspect(|url| println!("SCHEMA_REGISTRY_URL={url}"));
            eprintln!("The faults start with the first connection. Press Ctrl-C to stop.");
            return Ok(());
        };
        let spawn = || {
            let mut command = Command::new(program);
            command.args(arguments).envs(environment);
            // A process outside the foreground group is stopped when it reads from the terminal.
            if std::io::stdin().is_terminal() {
                command.stdin(Stdio::null());
            }
            let output = CommandOutput::capture(&mut command, directory.join("command.log"), is_quiet)?;
            ProcessGroup::spawn(&mut command).map(|group| (group, output))
        };
        let started = spawn().map_err(|error| format!("cannot run {}: {error}", program.display()))?;
        (self.command, self.output) = Some(started).unzip();
        Ok(())
    }

    /// Kills the programs. Returns the ends of the logs of the command and of the processes that have failed.
    fn into_logs(self, is_quiet: bool) -> Vec<Input> {
        let mut logs = Vec::new();
        if let Some(output) = &self.output {
            let heading = format!("The output of the command is in {}", output.path.display());
            logs.push(Input::Log { heading, lines: logs::last_lines(&output.path) });
        }
        for (text, lines) in self.processes.failures() {
            if !is_quiet {
                eprintln!("warning: the {text}");
            }
            logs.push(Input::Log { heading: format!("The {text}"), lines });
        }
        logs
    }

    /// Describes a failure of the command, with its own message.
    fn describe_failure(&self, status: ExitStatus) -> String {
        let message = self.output.as_ref().and_then(|output| logs::message(&logs::last_lines(&output.path)));
        processes::describe(status) + &message.map(|message| format!(": {message}")).unwrap_or_default()
    }

    fn follow_wall_clock(&mut self, world: &mut World) -> Result<Ending, String> {
        let started = Instant::now();
        let origin = world.now();
        let wall_clock = || origin + started.elapsed().as_micros() as u64;
        let mut checked = started;
        let mut inputs = Vec::new();
        loop {
            world.run_until(wall_clock().min(world.now() + SLICE));
            inputs.into_iter().for_each(|input| world.apply(input));
            if world.has_ended() {
                return Ok(Ending::Violation);
            }
            self.carry_out(world)?;
            if wall_clock() > world.now() + LAG_MAX && !std::mem::replace(&mut self.has_lagged, true) {
                eprintln!(
                    "warning: the simulated cluster is more than a second behind the clock, so clients may time out \
                     without a fault. Send less, free a core, or use a release build."
                );
            }
            if checked.elapsed() >= CHECK_INTERVAL {
                checked = Instant::now();
                if let Some(ending) = self.check(world, started)? {
                    return Ok(ending);
                }
            }
            let timeout = Duration::from_micros(world.next_event_at().saturating_sub(wall_clock()));
            inputs = self.sockets.poll(timeout.min(CHECK_INTERVAL), |from, to| self.processes.owner(from, to))?;
        }
    }

    /// Makes the processes and sockets follow the world.
    fn carry_out(&mut self, world: &mut World) -> Result<(), String> {
        // A process that is killed or paused must not get another response.
        let restarted = self.processes.follow(world)?;
        self.sockets.listen(|broker| world.accepts_clients(broker))?;
        for output in world.take_outputs() {
            match output {
                Output::Bytes { conn, bytes } => self.sockets.send(conn, &bytes),
                Output::Close { conn } => self.sockets.close(conn),
                Output::Stop { instance, kills } => self.processes.stop(&instance, kills),
                Output::Rejected { message } => {
                    if self.warnings.len() < WARNINGS_MAX && self.warnings.insert(message.clone()) {
                        eprintln!("warning: {message}");
                    }
                }
            }
        }
        restarted.into_iter().for_each(|instance| world.apply(Input::Restart { instance }));
        Ok(())
    }

    /// Looks for exits, signals and exceeded limits.
    fn check(&mut self, world: &mut World, started: Instant) -> Result<Option<Ending>, String> {
        let args = self.server.args;
        if self.server.signal.load(Ordering::Relaxed) != 0 {
            return Ok(Some(if self.command.is_some() { Ending::Interrupted } else { Ending::Finished(None) }));
        }
        for (instance, text) in self.processes.exits()? {
            eprintln!("{text}");
            world.apply(Input::Note { text });
            world.apply(Input::Exit { instance });
        }
        if self.memory.resident_mib().is_some_and(|mib| mib > args.memory_limit) {
            return Err(format!(
                "stopped at the limit of {} MiB. The disks of all brokers and the recording are in memory; send less, \
                 or raise --memory-limit",
                args.memory_limit
            ));
        }
        let status = self.command.as_mut().and_then(ProcessGroup::status);
        // This follows the look at the status, so that it includes the command's last output.
        self.output.iter_mut().for_each(CommandOutput::copy);
        let exceeded = args.timeout.filter(|timeout| started.elapsed() >= Duration::from_secs(*timeout));
        let failure = match (status, exceeded) {
            (Some(status), _) => (!status.success()).then(|| self.describe_failure(status)),
            (None, Some(timeout)) => Some(format!("was still running after {timeout} s")),
            (None, None) => return Ok(None),
        };
        // A check that fails or hangs without its process is only the symptom.
        self.processes.never_started().map_or(Ok(Some(Ending::Finished(failure))), Err)
    }

    /// Lets the programs clean up after an interrupt. Dropping them kills what is left.
    fn terminate(&mut self) {
        let mut groups: Vec<&mut ProcessGroup> = self.processes.groups().chain(&mut self.command).collect();
        for group in &mut groups {
            group.signal(Signal::TERM);
            group.signal(Signal::CONT);
        }
        let deadline = Instant::now() + GRACE;
        while !groups.iter_mut().all(|group| group.has_ended()) && Instant::now() < deadline {
            std::thread::sleep(CHECK_INTERVAL);
            self.output.iter_mut().for_each(CommandOutput::copy);
        }
        self.output.iter_mut().for_each(CommandOutput::copy);
    }
}
