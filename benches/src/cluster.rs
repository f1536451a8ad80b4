//! Runs a cluster in the current thread, with instant in-memory disks, an instant network and a manual clock.
//!
//! Messages are encoded and decoded as in a real host. There are no faults or checks. The cluster counts steps, steps
//! that emit an effect or event, and the time spent inside [`Broker::step`].

use std::collections::{BTreeMap, VecDeque};
use std::time;

use bytes::{Bytes, BytesMut};
use tidelog_core::broker::{Boot, Broker, Config, Settings};
use tidelog_core::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::id::{ConnId, DirectoryId, FileId, NodeId, RequestId};
use tidelog_core::kafka::messages::MetadataResponsePartition;
use tidelog_core::kafka::{RequestBody, ResponseBody, decode_request};
use tidelog_core::level::FeatureLevel;
use tidelog_core::mutants::Mutants;
use tidelog_core::peer::Envelope;
use tidelog_core::time::{Duration, Instant, Now, Timestamp};

use crate::requests;

/// An in-memory disk that completes commands instantly.
#[derive(Debug, Default)]
struct Disk {
    files: BTreeMap<FileId, Vec<u8>>,
}

impl Disk {
    fn run(&mut self, command: DiskCommand) -> DiskResult {
        match command {
            DiskCommand::List => {
                let files = self.files.iter().map(|(file, bytes)| (*file, bytes.len() as u64));
                return Ok(DiskOutput::Listed(files.collect()));
            }
            DiskCommand::Read { file, at, len } => {
                let bytes = self.files.get(&file).ok_or(DiskError::Missing)?;
                let from = (at as usize).min(bytes.len());
                let to = (from + len as usize).min(bytes.len());
                return Ok(DiskOutput::Read(Bytes::copy_from_slice(&bytes[from..to])));
            }
            DiskCommand::Write { file, at, bytes, .. } => {
                let content = self.files.get_mut(&file).ok_or(DiskError::Missing)?;
                let mut at = at as usize;
                for slice in bytes {
                    content[at..at + slice.len()].copy_from_slice(&slice);
                    at += slice.len();
                }
            }
            DiskCommand::Sync { .. } => {}
            DiskCommand::Allocate { file, len } => {
                let content = self.files.entry(file).or_default();
                content.resize(content.len().max(len as usize), 0);
            }
            DiskCommand::Truncate { file, len } => {
                let content = self.files.get_mut(&file).ok_or(DiskError::Missing)?;
                content.truncate(len as usize);
            }
            DiskCommand::ReadRanges { .. } | DiskCommand::Discard { .. } => unreachable!("bulk files are off"),
            DiskCommand::Remove { file } => drop(self.files.remove(&file)),
        }
        Ok(DiskOutput::Done)
    }
}

#[derive(Debug)]
struct Node {
    broker: Broker,
    disk: Disk,
    wake_at: Option<Instant>,
    next_request: u64,
}

/// Counters for all brokers together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Calls to [`Broker::step`].
    pub steps: u64,
    /// Steps that emitted an effect or event.
    pub changes: u64,
    /// Time spent inside [`Broker::step`].
    pub inside: time::Duration,
    /// Responses sent to the client.
    pub responses: u64,
}

/// A cluster of in-memory brokers with ids starting at 1.
#[derive(Debug)]
pub struct InMemoryCluster {
    now: Now,
    nodes: BTreeMap<NodeId, Node>,
    inputs: VecDeque<(NodeId, Input)>,
    out: Effects,
    counts: Counts,
    last_response: Option<ResponseBody>,
}

/// The single client connection to each broker.
const CONN: ConnId = ConnId(1);

impl InMemoryCluster {
    /// Starts the brokers, opens a connection to each, and runs until all are ready.
    ///
    /// Panics if they do not become ready.
    pub fn new(brokers: u32, settings: &Settings) -> Self {
        let voters: Vec<NodeId> = (1..=brokers).map(NodeId).collect();
        let mut cluster = Self {
            now: Now { mono: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) },
            nodes: BTreeMap::new(),
            inputs: VecDeque::new(),
            out: Effects::default(),
            counts: Counts::default(),
            last_response: None,
        };
        for &node in &voters {
            let config = Config {
                node,
                directory: DirectoryId([node.0 as u8; 16]),
                voters: voters.clone(),
                host: format!("broker-{node}"),
                port: 9092,
                rack: None,
                log_dir: String::new(),
                auto_create: false,
                settings: settings.clone(),
                newest_level: FeatureLevel::NEWEST,
                mutants: Mutants::default(),
            };
            let boot = Boot { counter: 1, seed: u64::from(node.0) };
            let node_state =
                Node { broker: Broker::new(config, boot), disk: Disk::default(), wake_at: None, next_request: 1 };
            cluster.nodes.insert(node, node_state);
            cluster.inputs.push_back((node, Input::Wake));
            let peer = "bench".to_owned();
            cluster.inputs.push_back((node, Input::Opened { conn: CONN, peer }));
        }
        let ready = |cluster: &Self| cluster.nodes.values().all(|node_state| node_state.broker.status().ready);
        cluster.run_until(ready, "the brokers did not become ready");
        cluster
    }

    /// Creates a topic with a replica on every broker. Waits for the preferred leaders, and returns them by partition.
    ///
    /// Panics if that fails.
    pub fn create_topic(&mut self, topic: &str, partitions: i32) -> Vec<NodeId> {
        let factor = self.nodes.len() as i16;
        let ResponseBody::CreateTopics(created) = self.call(NodeId(1), &requests::create(topic, partitions, factor))
        else {
            panic!("unexpected response type");
        };
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        for _ in 0..10_000 {
            self.pass(Duration::from_millis(10));
            let ResponseBody::Metadata(response) = self.call(NodeId(1), &requests::metadata(topic)) else {
                panic!("unexpected response type");
            };
            let partitions = &response.topics[0].partitions;
            let leaders = partitions.iter().map(|partition| u32::try_from(partition.leader_id));
            let leaders: Result<Vec<u32>, _> = leaders.collect();
            // Leadership is stable once the preferred replica leads.
            let has_preferred_leader = |partition: &MetadataResponsePartition| {
                partition.error_code == 0 && partition.replica_nodes.first() == Some(&partition.leader_id)
            };
            if let Ok(leaders) = leaders
                && partitions.iter().all(has_preferred_leader)
            {
                return leaders.into_iter().map(NodeId).collect();
            }
        }
        panic!("the preferred replicas did not become leaders");
    }

    /// Decodes a request frame without its length prefix, and queues it for the next [`InMemoryCluster::settle`].
    ///
    /// Panics if the frame is invalid.
    pub fn send(&mut self, node: NodeId, frame: Bytes) {
        let node_state = self.nodes.get_mut(&node).expect("node exists");
        let id = RequestId(node_state.next_request);
        node_state.next_request += 1;
        let request = decode_request(frame).expect("valid request");
        self.inputs.push_back((node, Input::Request { conn: CONN, id, request }));
    }

    fn call(&mut self, node: NodeId, body: &RequestBody) -> ResponseBody {
        self.last_response = None;
        self.send(node, Bytes::from(requests::frame(body, 1)).slice(4..));
        self.run_until(|cluster| cluster.last_response.is_some(), "a request got no response");
        self.last_response.take().expect("a response arrived")
    }

    fn run_until(&mut self, done: impl Fn(&Self) -> bool, failure: &str) {
        for _ in 0..10_000 {
            self.settle();
            if done(self) {
                return;
            }
            self.pass(Duration::from_millis(1));
        }
        panic!("{failure}");
    }

    /// Returns the counters and resets them.
    pub fn take_counts(&mut self) -> Counts {
        std::mem::take(&mut self.counts)
    }

    /// Returns the most recent response from any broker.
    pub fn last_response(&self) -> Option<&ResponseBody> {
        self.last_response.as_ref()
    }

    /// Processes inputs and effects until none are left, without advancing time.
    pub fn settle(&mut self) {
        let mut out = std::mem::take(&mut self.out);
        while let Some((node, input)) = self.inputs.pop_front() {
            let node_state = self.nodes.get_mut(&node).expect("node exists");
            let started = time::Instant::now();
            node_state.broker.step(self.now, input, &mut out);
            self.counts.inside += started.elapsed();
            self.counts.steps += 1;
            self.counts.changes += u64::from(!out.effects.is_empty() || !out.events.is_empty());
            out.events.clear();
            for effect in out.effects.drain(..) {
                self.execute(node, effect);
            }
        }
        self.out = out;
    }

    fn execute(&mut self, node: NodeId, effect: Effect) {
        let node_state = self.nodes.get_mut(&node).expect("node exists");
        let input = match effect {
            Effect::Respond { response, .. } => {
                // Include the cost of encoding, although the bytes are not sent.
                std::hint::black_box(response.encode());
                self.last_response = Some(response.body);
                self.counts.responses += 1;
                return;
            }
            Effect::Send { to, envelope } => {
                let mut frame = BytesMut::new();
                envelope.encode().iter().for_each(|slice| frame.extend_from_slice(slice));
                let envelope =
                    Envelope::decode(frame.split_off(4).freeze(), FeatureLevel::NEWEST).expect("valid envelope");
                self.inputs.push_back((to, Input::Peer { from: node, envelope }));
                return;
            }
            Effect::WakeAt(at) => {
                node_state.wake_at = Some(at);
                return;
            }
            Effect::Mute { .. }
            | Effect::Unmute { .. }
            | Effect::Credentials(_)
            | Effect::Peers(_)
            | Effect::LogLevel { .. } => return,
            Effect::Disk { op, command } => {
                let result = node_state.disk.run(command);
                Input::DiskDone { op, result }
            }
            Effect::Flush { conn } => Input::Flushed { conn },
            Effect::Compute { job, job_input } => Input::Computed { job, output: job_input.run() },
            Effect::Store { .. } => unreachable!("these brokers have no object store"),
            Effect::Close { reason, .. } => panic!("a broker closed the connection: {reason}"),
            Effect::Halt(reason) => panic!("a broker halted: {reason:?}"),
        };
        self.inputs.push_back((node, input));
    }

    /// Advances time by `span`, firing the brokers' timers.
    pub fn pass(&mut self, span: Duration) {
        let end = self.now.mono + span;
        loop {
            let due = self.nodes.iter().filter_map(|(node, node_state)| Some((node_state.wake_at?, *node)));
            let Some((at, node)) = due.min().filter(|(at, _)| *at <= end) else {
                break;
            };
            self.advance(at);
            self.nodes.get_mut(&node).expect("node exists").wake_at = None;
            self.inputs.push_back((node, Input::Wake));
            self.settle();
        }
        self.advance(end);
    }

    fn advance(&mut self, to: Instant) {
        let to = to.max(self.now.mono);
        let millis = |at: Instant| (at.0 / 1_000) as i64;
        self.now.wall.0 += millis(to) - millis(self.now.mono);
        self.now.mono = to;
    }
}
