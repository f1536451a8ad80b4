//! `kafka-server-stop.sh`. It stops only the brokers that were started with the same log directory.

use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process};

use super::pid_file::{self, Broker, Running};
use super::print;
use super::script::Script;
use crate::error::CommandError;

const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Stop the brokers that kafka-server-start.sh has started; the variable SIGNAL can replace TERM
#[derive(Args)]
struct Flags {
    /// Stop only the node with this ID
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Stop only the nodes with these process.roles, unless --node-id is given
    #[arg(long, value_name = "ROLES")]
    process_role: Option<String>,
}

impl Flags {
    fn selects(&self, broker: &Broker) -> bool {
        match (&self.node_id, &self.process_role) {
            (Some(id), _) => *id == broker.node_id,
            (None, Some(roles)) => *roles == broker.roles,
            (None, None) => true,
        }
    }
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("node", &[])?;
    let signal = signal()?;
    let mut running = pid_file::running(script.log_dir)
        .map_err(|error| format!("could not list {} ({error}): check its permissions", script.log_dir.display()))?;
    running.retain(|it| flags.selects(&it.broker));
    if running.is_empty() {
        print::line("No kafka server to stop")?;
        return Err(CommandError::Reported);
    }
    for it in &running {
        let Some(pid) = i32::try_from(it.broker.pid).ok().and_then(Pid::from_raw) else { continue };
        if let Err(error) = kill_process(pid, signal)
            && !it.has_stopped()
        {
            let pid = it.broker.pid;
            return Err(format!("could not stop process {pid} ({error}): run this as the broker's user").into());
        }
    }
    // Wait, so that the next command can start a broker again or delete its data.
    let started = Instant::now();
    while !running.iter().all(Running::has_stopped) {
        if started.elapsed() > STOP_TIMEOUT {
            tidelog_service::warn!("a broker is still shutting down: run this again with SIGNAL=KILL to end it now");
            break;
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
    Ok(())
}

fn signal() -> Result<Signal, CommandError> {
    let name = std::env::var("SIGNAL").unwrap_or_default();
    match name.trim_start_matches("SIG") {
        "" | "TERM" | "15" => Ok(Signal::TERM),
        "INT" | "2" => Ok(Signal::INT),
        "KILL" | "9" => Ok(Signal::KILL),
        _ => Err(format!("invalid value {name} for SIGNAL: must be TERM, INT or KILL").into()),
    }
}
