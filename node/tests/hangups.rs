//! A node whose terminal goes away.
#![cfg(target_os = "linux")]

use tidelog_testkit::{Command, Process, Scratch, Signal, closed_pipe, free_address, full_device, wait_until};

use crate::common::{FREE_ADMIN_PORT, TIDELOG, await_address, tidelog};

fn handles_hangup(node: &Process) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid().as_raw_nonzero())).expect("it runs");
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).expect("a mask of caught signals");
    u64::from_str_radix(caught.trim(), 16).expect("a hexadecimal mask") & 1 == 1
}

/// A node whose terminal goes, or never was, is a node.
#[test]
fn a_node_runs_on_without_a_reader() {
    for lost in [closed_pipe, full_device] {
        let scratch = Scratch::new();
        let free = free_address();
        let mut node = tidelog()
            .args(["node", "--listen", &free.to_string(), FREE_ADMIN_PORT, "--data-dir"])
            .arg(scratch.path())
            .stdout(lost())
            .stderr(lost())
            .spawn();
        wait_until(|| tidelog().args(["topic", "list", "-b", &free.to_string()]).output().status.success());
        // A node serves clients a moment before it handles signals.
        wait_until(|| handles_hangup(&node));
        node.signal(Signal::HUP);
        assert!(node.wait().success());
    }
}

/// A node that is started with nohup shall outlive the terminal.
#[test]
fn a_hangup_that_is_ignored_stays_ignored() {
    let scratch = Scratch::new();
    let run = |ignoring: &str| {
        let script = format!("{ignoring} exec \"$0\" node --listen=127.0.0.1:0 {FREE_ADMIN_PORT} --data-dir \"$1\"");
        let mut node = Command::new("sh").args(["-c", &script, TIDELOG]).arg(scratch.path()).spawn();
        // A node installs its handlers before it prints the banner.
        await_address(&mut node);
        let is_handled = handles_hangup(&node);
        node.stop();
        is_handled
    };
    assert!(run(""));
    assert!(!run("trap '' HUP;"));
}
