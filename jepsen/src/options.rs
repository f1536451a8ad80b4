//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::plan::Kind;

/// Test real tidelog brokers with real Kafka clients under faults, and check the clients' history
///
/// The `power` fault needs root and /dev/fuse. Each node's data is then on an in-memory disk that drops or tears
/// unsynced writes. Otherwise `power` only kills all nodes at once, so the page cache survives, and the run prints a
/// notice.
///
/// Exit codes: 0 pass; 1 environment error; 2 invalid command line; 3 a guarantee was violated; 4 the cluster did not
/// recover, or a node exited unexpectedly; 7 too little happened for a conclusive run.
#[derive(Clone, Debug, Parser)]
#[command(name = "tidelog-jepsen", version = env!("TIDELOG_VERSION"))]
pub struct Options {
    /// Inject faults for this long, such as 60s or 5m; startup, recovery and the final read take extra time
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    pub time: Duration,
    /// Start this many brokers
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub nodes: u32,
    /// Inject only these comma-separated kinds of faults [default: all that apply to the cluster size]
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_enum)]
    pub nemesis: Option<Vec<Kind>>,
    /// Generate the faults and the workload from this seed [default: random]
    #[arg(long, value_name = "S")]
    pub seed: Option<u64>,
    /// Keep logs, data and history in this empty directory [default: a temporary directory, kept if the run fails]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Test this tidelog executable [default: the one next to tidelog-jepsen]
    #[arg(long, value_name = "FILE")]
    pub binary: Option<PathBuf>,
    /// Run clients with this Python 3 interpreter, which needs the confluent-kafka package
    #[arg(long, value_name = "FILE", default_value = "python3")]
    pub python: PathBuf,
    /// Use the Java client for producers and group members; DIR holds the jars of kafka-clients and its dependencies
    #[arg(long, value_name = "DIR")]
    pub java: Option<PathBuf>,
    /// Add a consumer group whose members join, leave, are killed, and are paused past their session timeout
    #[arg(long)]
    pub groups: bool,
    /// Add a compacted topic, and check that a full read returns the latest value of every key
    #[arg(long)]
    pub table: bool,
    /// Add transactional producers and a copy loop, and check atomicity, isolation and exactly-once processing
    #[arg(long)]
    pub transactions: bool,
    /// Join and decommission nodes, and move partitions, during the other faults; needs --nodes 3 or more
    #[arg(long)]
    pub membership: bool,
    /// Start nodes on older and on retired data directories, between the other faults; needs --nodes 3 or more
    #[arg(long, conflicts_with_all = ["membership", "lying_disks"])]
    pub mistakes: bool,
    /// Flip bits in the journals and segments of all nodes, between the other faults; needs --nodes 3 or more
    #[arg(long, conflicts_with_all = ["groups", "table", "transactions", "membership", "mistakes", "tiered"])]
    #[arg(conflicts_with = "lying_disks")]
    pub damage: bool,
    /// Use tiered topics, add outages of their store, and get the records of the final read from the store
    #[arg(long)]
    pub tiered: bool,
    /// Run each broker in a network namespace, and inject network faults with packet filters; needs Linux and root
    #[arg(long, conflicts_with = "judge")]
    pub namespaces: bool,
    /// Limit each broker's egress to this rate, such as 50mbit or 1gbit; needs --namespaces
    #[arg(long = "bandwidth", value_name = "RATE", default_value = "100mbit", value_parser = bandwidth_mbit)]
    #[arg(requires = "namespaces", conflicts_with = "judge")]
    pub bandwidth_mbit: u32,
    /// Create the topic with this many partitions
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub partitions: u32,
    /// Send this many records per second from each of the three producers
    #[arg(long, value_name = "N", default_value_t = 150, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub rate: u64,
    /// Wait this long for each recovery step after the faults have ended, and for startup
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    pub patience: Duration,
    /// Check the saved history in this file instead of running a test
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "nemesis", "seed", "out", "binary"])]
    pub judge: Option<PathBuf>,
    /// Make disks acknowledge durable writes too early, to test the checker: with --nemesis power the run must fail
    #[arg(long)]
    pub lying_disks: bool,
    /// Do not print progress or individual faults
    #[arg(long)]
    pub quiet: bool,
}

fn time(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("`{text}` is not a valid duration; use seconds or minutes up to 24 hours, such as 60s or 5m");
    let (digits, seconds) = match text.strip_suffix('m') {
        Some(minutes) => (minutes, 60),
        None => (text.strip_suffix('s').unwrap_or(text), 1),
    };
    let number: u64 = digits.parse().map_err(|_| invalid())?;
    number.checked_mul(seconds).filter(|&it| it > 0 && it <= 24 * 3600).map(Duration::from_secs).ok_or_else(invalid)
}

#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error("use a whole number of mbit or gbit from 10mbit to 10gbit, such as 50mbit")]
struct InvalidBandwidth;

/// Parses a rate. The minimum is above the rate of the `slow` fault, which would otherwise speed a node up.
fn bandwidth_mbit(text: &str) -> Result<u32, InvalidBandwidth> {
    let (digits, unit) = match text.strip_suffix("gbit") {
        Some(digits) => (digits, 1000),
        None => (text.strip_suffix("mbit").ok_or(InvalidBandwidth)?, 1),
    };
    let number: u32 = digits.parse().map_err(|_| InvalidBandwidth)?;
    number.checked_mul(unit).filter(|mbit| (10..=10_000).contains(mbit)).ok_or(InvalidBandwidth)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        assert_eq!(time("60s"), Ok(Duration::from_secs(60)));
        assert_eq!(time("5m"), Ok(Duration::from_secs(300)));
        assert_eq!(time("7"), Ok(Duration::from_secs(7)));
        for invalid in ["", "s", "0", "-1s", "1h", "99999999999999999999s", "1.5s"] {
            assert!(time(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn bandwidth_needs_a_unit_and_must_exceed_that_of_a_slow_node() {
        assert_eq!(bandwidth_mbit("50mbit"), Ok(50));
        assert_eq!(bandwidth_mbit("1gbit"), Ok(1000));
        for invalid in ["", "50", "mbit", "8mbit", "11gbit", "1.5gbit", "50mbps", "4294968gbit"] {
            assert_eq!(bandwidth_mbit(invalid), Err(InvalidBandwidth), "{invalid}");
        }
    }

    #[test]
    fn nemeses_are_a_list() {
        let options = Options::try_parse_from(["x", "--nemesis", "kill,one-way"]).expect("valid list");
        assert_eq!(options.nemesis, Some(vec![Kind::Kill, Kind::OneWay]));
        assert!(Options::try_parse_from(["x", "--nemesis", "rain"]).is_err());
    }
}
