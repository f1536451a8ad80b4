//! A cluster of brokers in one process, with in-memory disks, an in-order network, and a clock that the test advances.
//!
//! All messages are encoded and decoded by the functions that a real host calls. A test can observe them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use tidelog_broker::broker::{Boot, Broker, Config, Settings};
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::event::Event;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::{BadEnvelope, Envelope, MessageKind, SnapshotMessage};
use tidelog_protocol::id::{
    ClusterId, ConnId, DirectoryId, FileId, FileKind, Index, NodeId, OpId, RaftGroupId, ReplicaId, RequestId,
};
use tidelog_protocol::kafka::{
    ApiKey, RequestBody, RequestHeader, Response, ResponseBody, decode_request, decode_response, encode_request,
};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::{Duration, Instant, Now, Timestamp};
use tidelog_testkit::size;

use super::disk::MemoryDisk;
use super::store::MemoryStore;

pub(crate) const ONE: NodeId = NodeId(1);
pub(crate) const TWO: NodeId = NodeId(2);
pub(crate) const THREE: NodeId = NodeId(3);

/// The ids of [`TestCluster::connect_to`] start above those that tests and wires choose.
const GENERATED_CONNS_ABOVE: u64 = 1 << 40;

pub(crate) struct TestNode {
    pub(crate) broker: Broker,
    pub(crate) disk: MemoryDisk,
    pub(crate) boots: u64,
    pub(crate) wake_at: Option<Instant>,
    pub(crate) next_request: u64,
    pub(crate) stopped: bool,
    /// The reason why the broker halted, if it did.
    pub(crate) halted: Option<Halt>,
}

/// An input or effect that a test can observe.
pub(crate) enum Seen<'a> {
    Input(&'a Input),
    Event(&'a Event),
    Effect(&'a Effect),
}

/// Turns an observation into a log line, or ignores it.
pub(crate) type Watch = fn(&TestCluster, NodeId, &Seen<'_>) -> Option<String>;

/// The brokers and the messages in flight between them.
pub(crate) struct TestCluster {
    pub(crate) now: Now,
    /// How far the wall clocks of some brokers are ahead, in milliseconds.
    pub(crate) clock_errors: BTreeMap<NodeId, i64>,
    pub(crate) nodes: BTreeMap<NodeId, TestNode>,
    pub(crate) inputs: VecDeque<(NodeId, Input)>,
    pub(crate) answers: Vec<(NodeId, ConnId, Response)>,
    /// The latest response as its broker built it. Those in `answers` have been encoded and decoded.
    pub(crate) built_response: Option<ResponseBody>,
    /// The lines that `watch` returned.
    pub(crate) log: Vec<String>,
    pub(crate) watch: Option<Watch>,
    pub(crate) largest_envelope: usize,
    /// Keeps followers from noticing that `spoils` has changed their entries.
    pub(crate) hides_digests: bool,
    /// Added to the seeds of the brokers that start.
    pub(crate) first_seed: u64,
    /// The client name of each connection, for tests with several clients.
    pub(crate) names: BTreeMap<ConnId, String>,
    /// Connections that their broker has stopped reading.
    pub(crate) muted: BTreeSet<(NodeId, ConnId)>,
    /// Selects the disk commands that are held until [`TestCluster::release_disk_commands`].
    pub(crate) slow: fn(&DiskCommand) -> bool,
    /// Restricts `slow` to one broker.
    pub(crate) slow_on: Option<NodeId>,
    pub(crate) kept: Vec<(NodeId, OpId, DiskCommand)>,
    pub(crate) directories: BTreeMap<NodeId, DirectoryId>,
    /// Overrides a broker's configured voters. The default is all brokers.
    pub(crate) lists: BTreeMap<NodeId, Vec<NodeId>>,
    /// How often each broker reached each coverage point.
    pub(crate) marks: BTreeMap<(NodeId, &'static str), u32>,
    /// The replicas that brokers recovered or created, in order.
    pub(crate) recovered: Vec<(NodeId, RaftGroupId, ReplicaId)>,
    /// The messages that brokers logged.
    pub(crate) notes: Vec<(NodeId, String)>,
    /// Brokers that reported a full disk, and whether it blocked their startup.
    pub(crate) no_room: Vec<(NodeId, bool)>,
    /// Brokers that are isolated from the network.
    pub(crate) cut_off: BTreeSet<NodeId>,
    /// Selects messages to drop.
    pub(crate) loses: fn(NodeId, NodeId, &Envelope) -> bool,
    /// Selects messages to put into `delayed` instead of delivering them.
    pub(crate) delays: fn(&Envelope) -> bool,
    pub(crate) delayed: Vec<Envelope>,
    /// Modifies messages in transit.
    pub(crate) spoils: fn(&mut Envelope),
    /// The settings of brokers that start from now on.
    pub(crate) settings: Settings,
    pub(crate) racks: BTreeMap<NodeId, &'static str>,
    /// The highest supported feature level of each broker that simulates an older version.
    pub(crate) newest: BTreeMap<NodeId, FeatureLevel>,
    /// Checks after each step that the broker did all the work that was due. This doubles the run time.
    pub(crate) strict: bool,
    /// Whether the brokers check their invariants. Long tests of clients turn this off.
    pub(crate) checks_invariants: bool,
    /// All snapshot messages, including dropped ones, with time, sender and receiver.
    pub(crate) copies: Vec<(Instant, NodeId, NodeId, SnapshotMessage)>,
    /// The object store of the brokers that started with `settings.store`.
    pub(crate) store: MemoryStore,
    pub(crate) node_count: u32,
    steps: u64,
    last_conn: u64,
    asked: BTreeMap<(NodeId, ConnId, RequestId), (ApiKey, i16)>,
}

impl TestCluster {
    /// Starts `nodes` brokers with empty disks, and waits until they are ready.
    pub(crate) fn new(nodes: u32) -> Self {
        Self::with(nodes, |_| {})
    }

    /// Like [`Self::new`]. `prepare` sees the cluster before the brokers start.
    pub(crate) fn with(nodes: u32, prepare: impl FnOnce(&mut Self)) -> Self {
        let mut cluster = Self::empty(nodes);
        prepare(&mut cluster);
        cluster.start_all();
        cluster
    }

    /// Like [`Self::with`], and checks every step.
    pub(crate) fn strict(nodes: u32, prepare: impl FnOnce(&mut Self)) -> Self {
        Self::with(nodes, |cluster| {
            cluster.strict = true;
            prepare(cluster);
        })
    }

    /// Configures `nodes` brokers without starting them.
    pub(crate) fn empty(nodes: u32) -> Self {
        Self {
            now: Now { mono: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) },
            clock_errors: BTreeMap::new(),
            nodes: BTreeMap::new(),
            inputs: VecDeque::new(),
            answers: Vec::new(),
            built_response: None,
            log: Vec::new(),
            watch: None,
            largest_envelope: 0,
            hides_digests: false,
            first_seed: 0,
            names: BTreeMap::new(),
            muted: BTreeSet::new(),
            slow: |_| false,
            slow_on: None,
            kept: Vec::new(),
            directories: BTreeMap::new(),
            lists: BTreeMap::new(),
            marks: BTreeMap::new(),
            recovered: Vec::new(),
            notes: Vec::new(),
            no_room: Vec::new(),
            cut_off: BTreeSet::new(),
            loses: |_, _, _| false,
            delays: |_| false,
            delayed: Vec::new(),
            spoils: |_| {},
            // Most tests write records with timestamps in 1970.
            settings: Settings { topics: [("retention.ms".into(), "-1".into())].into(), ..Settings::simulation() },
            racks: BTreeMap::new(),
            newest: BTreeMap::new(),
            strict: false,
            checks_invariants: true,
            copies: Vec::new(),
            store: MemoryStore::default(),
            node_count: nodes,
            steps: 0,
            last_conn: GENERATED_CONNS_ABOVE,
            asked: BTreeMap::new(),
        }
    }

    /// Returns the cluster id that a broker reports.
    pub(crate) fn cluster_id(&self, node: NodeId) -> ClusterId {
        self.nodes[&node].broker.status().cluster
    }

    fn config(&self, node: NodeId) -> Config {
        Config {
            node,
            directory: self.directories.get(&node).copied().unwrap_or(DirectoryId([node.0 as u8; 16])),
            voters: self.lists.get(&node).cloned().unwrap_or_else(|| (1..=self.node_count).map(NodeId).collect()),
            host: format!("host{}", node.0),
            port: 9092,
            rack: self.racks.get(&node).map(|rack| (*rack).to_owned()),
            log_dir: String::new(),
            auto_create: self.node_count == 1,
            settings: Settings { internal_checks: true, ..self.settings.clone() },
            newest_level: self.newest.get(&node).copied().unwrap_or_default(),
            mutants: Mutants::default(),
        }
    }

    pub(crate) fn start(&mut self, node: NodeId, disk: MemoryDisk, boots: u64) {
        let boot = Boot { counter: boots, seed: self.first_seed + u64::from(node.0) * 1_000 + boots };
        let broker = Broker::new(self.config(node), boot);
        let test_node = TestNode { broker, disk, boots, wake_at: None, next_request: 1, stopped: false, halted: None };
        self.nodes.insert(node, test_node);
        self.inputs.push_back((node, Input::Wake));
    }

    /// Starts a broker with an empty disk.
    pub(crate) fn start_empty(&mut self, node: NodeId) {
        self.start(node, MemoryDisk::default(), 1);
    }

    /// Starts all configured brokers with empty disks, and waits until they are ready.
    pub(crate) fn start_all(&mut self) {
        for node in 1..=self.node_count {
            self.start_empty(NodeId(node));
        }
        self.settle();
        self.ready();
    }

    /// Returns the disk of a running broker.
    #[track_caller]
    pub(crate) fn disk(&mut self, node: NodeId) -> &mut MemoryDisk {
        &mut self.nodes.get_mut(&node).expect("the broker is running").disk
    }

    /// Begins a controlled shutdown, without advancing time.
    pub(crate) fn begin_shutdown(&mut self, node: NodeId) {
        self.inputs.push_back((node, Input::Stop));
        self.settle();
    }

    /// Stops the process and keeps its disk.
    pub(crate) fn stop(&mut self, node: NodeId) -> TestNode {
        let test_node = self.nodes.remove(&node).expect("it lives");
        self.inputs.retain(|(to, _)| *to != node);
        self.asked.retain(|(to, ..), _| *to != node);
        self.muted.retain(|(of, _)| *of != node);
        self.kept.retain(|(of, ..)| *of != node);
        self.store.held.retain(|(of, ..)| *of != node);
        test_node
    }

    /// Notifies the other brokers that this broker's connections have closed.
    pub(crate) fn lose(&mut self, node: NodeId) {
        let others = self.nodes.keys().filter(|other| **other != node);
        self.inputs.extend(others.map(|other| (*other, Input::Lost { node })));
    }

    /// Starts a stopped broker again on its disk.
    pub(crate) fn start_again(&mut self, node: NodeId, test_node: TestNode) {
        self.start(node, test_node.disk, test_node.boots + 1);
        self.settle();
    }

    /// Restarts a single broker on an earlier copy of its disk, which truncates its logs.
    pub(crate) fn roll_back(&mut self, node: NodeId, disk: MemoryDisk) {
        let test_node = self.stop(node);
        self.start_again(node, TestNode { disk, ..test_node });
        self.ready();
    }

    pub(crate) fn restart(&mut self, node: NodeId) {
        self.restart_after(node, |_| {});
    }

    /// Restarts a broker after `change` has modified its disk.
    pub(crate) fn restart_after(&mut self, node: NodeId, change: impl FnOnce(&mut MemoryDisk)) {
        let mut test_node = self.stop(node);
        change(&mut test_node.disk);
        self.start_again(node, test_node);
    }

    /// Restarts a broker without the writes that it has not synced.
    pub(crate) fn lose_power(&mut self, node: NodeId) {
        self.restart_after(node, |disk| disk.lose_power(&mut || false));
    }

    /// Processes all pending work without advancing time.
    pub(crate) fn settle(&mut self) {
        let mut steps = 0;
        while self.step() {
            steps += 1;
            assert!(steps < 1_000_000, "the cluster does not settle");
        }
    }

    /// Processes one pending item. Returns `false` if there is none.
    pub(crate) fn step(&mut self) -> bool {
        let mut out = Effects::default();
        if let Some((node, input)) = self.inputs.pop_front() {
            self.tell(node, &Seen::Input(&input));
            let Some(test_node) = self.nodes.get_mut(&node) else {
                return true;
            };
            let error = self.clock_errors.get(&node).copied().unwrap_or(0);
            let now = Now { wall: Timestamp(self.now.wall.0 + error), ..self.now };
            let before = self.strict.then(|| test_node.broker.check_before(now, &input)).flatten();
            test_node.broker.step(now, input, &mut out);
            if let Some(before) = before {
                test_node.broker.check_after(&before, &out);
                if self.steps.is_multiple_of(size(7, 1)) {
                    test_node.broker.check_settled();
                }
            }
            self.steps += 1;
            // A check costs as much as several steps, and most are ticks and heartbeats.
            let is_sampled = self.steps.is_multiple_of(size(101, 17)) || size(false, !out.events.is_empty());
            if self.checks_invariants && is_sampled {
                test_node.broker.check();
            }
            for event in out.events.drain(..) {
                self.tell(node, &Seen::Event(&event));
                match event {
                    Event::Sometimes(mark) => *self.marks.entry((node, mark)).or_default() += 1,
                    Event::Note(text) | Event::Progress(text) => self.notes.push((node, text)),
                    Event::NoRoom { starting, .. } => self.no_room.push((node, starting)),
                    Event::Recovered { group, replica, .. } => self.recovered.push((node, group, replica)),
                    _ => {}
                }
            }
            for effect in out.effects.drain(..) {
                self.carry_out(node, effect);
            }
            return true;
        }
        false
    }

    fn tell(&mut self, node: NodeId, seen: &Seen<'_>) {
        if self.nodes.contains_key(&node) {
            let line = self.watch.and_then(|watch| watch(self, node, seen));
            self.log.extend(line);
        }
    }

    fn carry_out(&mut self, node: NodeId, effect: Effect) {
        self.tell(node, &Seen::Effect(&effect));
        let Some(test_node) = self.nodes.get_mut(&node) else { return };
        match effect {
            Effect::Respond { conn, id, response } => {
                let (key, version) = self.asked.remove(&(node, conn, id)).expect("an answer has a question");
                let frame = joined(response.encode()).split_off(4);
                let decoded = decode_response(frame.freeze(), key, version).expect("an answer can be read");
                self.answers.push((node, conn, decoded));
                self.built_response = Some(response.body);
            }
            Effect::Flush { conn } => self.inputs.push_back((node, Input::Flushed { conn })),
            Effect::Close { conn, reason: _ } => self.inputs.push_back((node, Input::Closed { conn })),
            Effect::Mute { conn } => assert!(self.muted.insert((node, conn)), "who is muted is not muted again"),
            Effect::Credentials(_) | Effect::Peers(_) | Effect::LogLevel { .. } => {}
            Effect::Unmute { conn } => assert!(self.muted.remove(&(node, conn)), "who is heard was muted"),
            Effect::Send { to, envelope } => {
                let frame = joined(envelope.encode()).split_off(4);
                self.largest_envelope = self.largest_envelope.max(frame.len());
                let newest = self.newest.get(&to).copied().unwrap_or_default();
                let mut envelope = match Envelope::decode(frame.freeze(), newest) {
                    Ok(envelope) => envelope,
                    // The receiver closes the connection.
                    Err(BadEnvelope::Version(_)) => return,
                    Err(error) => panic!("an envelope can be read: {error}"),
                };
                self.copies.extend(envelope.copies.iter().map(|copy| (self.now.mono, node, to, copy.clone())));
                (self.spoils)(&mut envelope);
                if self.hides_digests {
                    let appends = envelope.messages.iter_mut().filter(|it| it.raft.kind == MessageKind::Append);
                    appends.for_each(|append| append.raft.reject_hint = Index(0));
                }
                let cut = self.cut_off.contains(&node) || self.cut_off.contains(&to);
                if cut || (self.loses)(node, to, &envelope) {
                    return;
                }
                if (self.delays)(&envelope) {
                    return self.delayed.push(envelope);
                }
                self.inputs.push_back((to, Input::Peer { from: node, envelope }));
            }
            Effect::Disk { op, command } if (self.slow)(&command) && self.slow_on.is_none_or(|slow| slow == node) => {
                self.kept.push((node, op, command))
            }
            Effect::Disk { op, command } => {
                let result = test_node.disk.run(&command);
                self.inputs.extend(test_node.disk.space().map(|space| (node, Input::DiskSpace(space))));
                self.inputs.push_back((node, Input::DiskDone { op, result }));
            }
            Effect::Store { op, command } if (self.store.holds)(node, &command) => {
                self.store.held.push((node, op, command));
            }
            Effect::Store { op, command } => {
                let result = self.store.run(node, command);
                self.inputs.push_back((node, Input::StoreDone { op, result }));
            }
            Effect::Compute { job, job_input } => {
                self.inputs.push_back((node, Input::Computed { job, output: job_input.run() }));
            }
            Effect::WakeAt(at) => test_node.wake_at = Some(at),
            Effect::Halt(why) => {
                test_node.stopped = true;
                test_node.halted = Some(why);
            }
        }
    }

    /// Runs the held disk commands and stops holding new ones.
    pub(crate) fn release_disk_commands(&mut self) {
        self.slow = |_| false;
        for (node, op, command) in std::mem::take(&mut self.kept) {
            self.carry_out(node, Effect::Disk { op, command });
        }
        self.settle();
    }

    /// Runs the held commands of the object store and stops holding new ones.
    pub(crate) fn release_store_commands(&mut self) {
        self.store.holds = |_, _| false;
        for (node, op, command) in std::mem::take(&mut self.store.held) {
            self.carry_out(node, Effect::Store { op, command });
        }
        self.settle();
    }

    /// Advances time, and wakes each broker at the time that it requested.
    pub(crate) fn pass(&mut self, span: Duration) {
        let end = self.now.mono + span;
        loop {
            let due = self.nodes.iter().filter_map(|(node, test_node)| Some((test_node.wake_at?, *node))).min();
            match due.filter(|(at, _)| *at <= end) {
                Some((at, node)) => {
                    self.advance(at);
                    if let Some(test_node) = self.nodes.get_mut(&node) {
                        test_node.wake_at = None;
                    }
                    self.inputs.push_back((node, Input::Wake));
                    self.settle();
                }
                None => {
                    self.advance(end);
                    return;
                }
            }
        }
    }

    /// Lets a long time pass at once, as if all brokers were paused.
    pub(crate) fn skip(&mut self, span: Duration) {
        self.advance(self.now.mono + span);
    }

    fn advance(&mut self, to: Instant) {
        let to = to.max(self.now.mono);
        let passed = to.since(self.now.mono);
        self.now = Now { mono: to, wall: Timestamp(self.now.wall.0 + passed.as_millis() as i64) };
    }

    pub(crate) fn open(&mut self, node: NodeId, conn: u64) -> ConnId {
        let conn = ConnId(conn);
        self.inputs.push_back((node, Input::Opened { conn, peer: "test".into() }));
        self.settle();
        conn
    }

    /// Opens a connection with an unused id.
    pub(crate) fn connect_to(&mut self, node: NodeId) -> ConnId {
        self.last_conn += 1;
        self.open(node, self.last_conn)
    }

    /// Sends a request as bytes.
    pub(crate) fn send(&mut self, node: NodeId, conn: ConnId, version: i16, body: &RequestBody) -> RequestId {
        let test_node = self.nodes.get_mut(&node).expect("it lives");
        let id = RequestId(test_node.next_request);
        test_node.next_request += 1;
        let api_key = body.api_key();
        let header = RequestHeader {
            api_key,
            api_version: version,
            correlation_id: id.0 as i32,
            client_id: Some("test".into()),
        };
        let frame = joined(encode_request(&header, body)).split_off(4);
        let request = decode_request(frame.freeze()).expect("a request can be read");
        self.asked.insert((node, conn, id), (api_key, version));
        self.inputs.push_back((node, Input::Request { conn, id, request }));
        self.settle();
        id
    }

    /// Sends a request and waits up to ten seconds for the response.
    pub(crate) fn ask(
        &mut self,
        node: NodeId,
        conn: ConnId,
        version: i16,
        body: impl Into<RequestBody>,
    ) -> ResponseBody {
        self.answers.clear();
        self.send(node, conn, version, &body.into());
        for _ in 0..1_000 {
            if let Some((.., response)) = self.answers.pop() {
                return response.body;
            }
            self.pass(Duration::from_millis(10));
        }
        panic!("no answer in ten seconds");
    }

    /// Like [`Self::ask`], on a new connection.
    pub(crate) fn request(&mut self, node: NodeId, version: i16, body: impl Into<RequestBody>) -> ResponseBody {
        let conn = self.connect_to(node);
        self.ask(node, conn, version, body)
    }

    /// Removes and returns the next response on a connection, if it has arrived.
    pub(crate) fn take_response(&mut self, conn: ConnId) -> Option<ResponseBody> {
        let at = self.answers.iter().position(|(_, to, _)| *to == conn)?;
        Some(self.answers.remove(at).2.body)
    }

    /// Asserts that after five seconds the broker tracks every file on its disk, and that none is damaged.
    pub(crate) fn assert_files_accounted_for(&mut self, node: NodeId) {
        self.pass(Duration::from_secs(5));
        self.assert_files_accounted_for_now(node);
    }

    pub(crate) fn assert_files_accounted_for_now(&self, node: NodeId) {
        let test_node = &self.nodes[&node];
        let audit = test_node
            .broker
            .inspect()
            .audit(|file| test_node.disk.files.get(&file).map(|file| Bytes::copy_from_slice(file)));
        let known = |file: &FileId| {
            matches!(file.kind(), FileKind::Journal | FileKind::Formation)
                || file.is_set_aside()
                || audit.files.contains(file)
        };
        let stray: Vec<_> = test_node.disk.files.keys().filter(|file| !known(file)).collect();
        assert!(stray.is_empty(), "{stray:?}");
        assert!(audit.groups.iter().all(|group| group.damage.is_none()), "{:?}", audit.groups);
    }

    /// Waits until every broker is ready.
    pub(crate) fn ready(&mut self) {
        for _ in 0..1_000 {
            if self.nodes.values().all(|node| node.broker.status().ready) {
                return;
            }
            self.pass(Duration::from_millis(20));
        }
        panic!("not ready: {:?}", self.nodes.values().map(|node| node.broker.status().waiting_for).collect::<Vec<_>>());
    }
}

pub(crate) fn joined(slices: Vec<Bytes>) -> BytesMut {
    let mut bytes = BytesMut::new();
    slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
    bytes
}
