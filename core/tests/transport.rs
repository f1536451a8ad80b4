//! What a link sends first and drops, and when it looks up names and connects.

use std::net::SocketAddr;

use bytes::Bytes;
use tidelog_broker::membership::PeerAddress;
use tidelog_broker::peer_links::{Dial, DialEffect, DialInput, Frame, Lane, Outbox, Target};
use tidelog_broker::peer_protocol::{Envelope, GroupMessage, MessageKind, RaftEntry, RaftMessage};
use tidelog_protocol::backoff::Backoff;
use tidelog_protocol::id::{Index, RaftGroupId, ReplicaId};
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::{Duration, Instant};
use tidelog_protocol::work_limits::WorkLimits;

const MB: usize = 1 << 20;

/// An envelope with one message for a Raft group. Without bytes, that is a heartbeat.
fn envelope(group: u64, index: u64, bytes: usize) -> Envelope {
    let entry = RaftEntry { data: Bytes::from(vec![0; bytes]), ..RaftEntry::default() };
    let (kind, entries) =
        if bytes == 0 { (MessageKind::Heartbeat, vec![]) } else { (MessageKind::Append, vec![entry]) };
    let raft = RaftMessage { kind, index: Index(index), entries, ..RaftMessage::default() };
    let message = GroupMessage { group: RaftGroupId(group), from: ReplicaId(1), to: ReplicaId(2), raft };
    Envelope { messages: vec![message], ..Envelope::default() }
}

/// Takes all frames of a lane. Returns the group and index of each message, and `(0, 0)` for a request for a receipt.
fn drain(outbox: &mut Outbox, lane: Lane) -> Vec<(u64, u64)> {
    let describe = |frame| match frame {
        Frame::Envelope(envelope) => envelope.messages.iter().map(|it| (it.group.0, it.raft.index.0)).collect(),
        Frame::Confirm => vec![(0, 0)],
    };
    std::iter::from_fn(|| outbox.next(lane)).flat_map(describe).collect()
}

fn push(outbox: &mut Outbox, group: u64, index: u64, bytes: usize) {
    outbox.push(envelope(group, index, bytes), 4 * MB);
}

#[test]
fn heartbeats_and_small_writes_pass_a_backlog() {
    let mut outbox = Outbox::new(8, WorkLimits::default(), Mutants::NONE);
    (1..=3).for_each(|index| push(&mut outbox, 7, index, MB));
    push(&mut outbox, 7, 9, 0);
    push(&mut outbox, 8, 1, 100);
    assert_eq!(drain(&mut outbox, Lane::Control), [(7, 9)]);
    assert_eq!(drain(&mut outbox, Lane::Data), [(8, 1), (7, 1), (7, 2), (7, 3)]);
    assert_eq!((outbox.bytes(), outbox.dropped()), (0, 0));
}

#[test]
fn full_control_lane_drops_the_newest() {
    let mut outbox = Outbox::new(3, WorkLimits::default(), Mutants::NONE);
    (1..=4).for_each(|index| push(&mut outbox, 7, index, 0));
    assert_eq!(drain(&mut outbox, Lane::Control), [(7, 1), (7, 2), (7, 3)]);
    assert_eq!(outbox.dropped(), 1);
}

#[test]
fn repetition_is_dropped_until_the_original_has_arrived() {
    let mut outbox = Outbox::new(8, WorkLimits::default(), Mutants::NONE);
    push(&mut outbox, 7, 1, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), [(7, 1)]);
    push(&mut outbox, 7, 1, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), [(0, 0)]);
    push(&mut outbox, 7, 1, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), []);
    outbox.confirmed();
    push(&mut outbox, 7, 1, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), [(7, 1)]);
    outbox.clear();
    push(&mut outbox, 7, 1, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), [(7, 1)]);
}

#[test]
fn entries_are_sent_again_after_the_leader_has_gone_back() {
    let mut outbox = Outbox::new(8, WorkLimits::default(), Mutants::NONE);
    [2, 1, 2].into_iter().for_each(|index| push(&mut outbox, 7, index, MB));
    assert_eq!(drain(&mut outbox, Lane::Data), [(7, 2), (7, 1), (7, 2)]);
}

#[test]
fn full_lane_keeps_a_prefix_of_the_longest_backlog() {
    let mut outbox = Outbox::new(8, WorkLimits::default(), Mutants::NONE);
    (1..=6).for_each(|index| push(&mut outbox, 7, index, MB));
    push(&mut outbox, 8, 1, 100);
    assert_eq!(drain(&mut outbox, Lane::Data), [(8, 1), (7, 1), (7, 2), (7, 3)]);
    push(&mut outbox, 7, 7, MB);
    assert!(outbox.bytes() < 1_000, "the follower would reject entries after the gap");
    push(&mut outbox, 7, 4, MB);
    assert_eq!(drain(&mut outbox, Lane::Data), [(7, 7), (7, 4)]);
}

#[test]
fn restarted_peer_gets_no_old_commit_index() {
    let mut outbox = Outbox::new(8, WorkLimits::default(), Mutants::NONE);
    push(&mut outbox, 7, 1, 0);
    push(&mut outbox, 7, 2, 100);
    let mut vote = envelope(8, 3, 0);
    vote.messages[0].raft.kind = MessageKind::Vote;
    outbox.push(vote, MB);
    outbox.drop_stale();
    assert_eq!([Lane::Control, Lane::Data].map(|lane| drain(&mut outbox, lane)), [[(8, 3)], [(7, 2)]]);
    assert_eq!(outbox.bytes(), 0);
}

struct Link {
    dial: Dial,
    now: Instant,
}

impl Link {
    fn new() -> Self {
        let backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
        Self { dial: Dial::new(backoff, 1, Mutants::default()), now: Instant(0) }
    }

    fn step(&mut self, input: DialInput) -> Vec<DialEffect> {
        let mut out = Vec::new();
        self.dial.step(self.now, input, &mut out);
        out
    }

    fn wake(&mut self) -> Vec<DialEffect> {
        self.now = self.dial.wake_at().unwrap();
        self.step(DialInput::Wake)
    }

    fn resolve(&mut self, ip: &str) -> Vec<DialEffect> {
        self.step(DialInput::Resolved(address("name"), Ok(vec![socket(ip)])))
    }

    fn fail(&mut self) -> Vec<DialEffect> {
        self.step(DialInput::Failed("refused".to_owned().into()))
    }
}

fn address(host: &str) -> PeerAddress {
    PeerAddress::new(host.to_owned(), 9192)
}

fn socket(ip: &str) -> SocketAddr {
    SocketAddr::new(ip.parse().unwrap(), 9192)
}

fn connect(host: &str, ip: &str) -> DialEffect {
    DialEffect::Connect(Target { address: address(host), socket: socket(ip) })
}

#[test]
fn lookup_may_take_any_time_and_its_result_outlives_the_name_server() {
    let mut link = Link::new();
    assert_eq!(link.step(DialInput::Addresses(vec![address("name")])), [DialEffect::Resolve(address("name"))]);
    while link.now < Instant(20_000_000) {
        assert!(link.wake().iter().all(|effect| matches!(effect, DialEffect::Down { .. })));
    }
    assert_eq!(link.resolve("192.0.2.1"), [connect("name", "192.0.2.1")]);
    link.fail();
    for _ in 0..2 {
        assert_eq!(link.wake(), [DialEffect::Resolve(address("name")), connect("name", "192.0.2.1")]);
        assert_eq!(link.step(DialInput::Resolved(address("name"), Err("no such name".to_owned().into()))), []);
        link.fail();
    }
    link.wake();
    assert_eq!(link.resolve("192.0.2.2"), [DialEffect::Disconnect, connect("name", "192.0.2.2")]);
}

#[test]
fn slow_name_delays_no_other_address() {
    let mut link = Link::new();
    let effects = link.step(DialInput::Addresses(vec![address("name"), address("192.0.2.1"), address("192.0.2.2")]));
    assert_eq!(effects, [DialEffect::Resolve(address("name")), connect("192.0.2.1", "192.0.2.1")]);
    assert_eq!(link.fail(), [connect("192.0.2.2", "192.0.2.2")]);
    link.step(DialInput::Connected);
    let effects = link.step(DialInput::Addresses(vec![address("192.0.2.3")]));
    assert_eq!(effects, [DialEffect::Disconnect, connect("192.0.2.3", "192.0.2.3")]);
}

#[test]
fn pauses_grow_to_their_limit_and_end_when_the_peer_connects() {
    let mut link = Link::new();
    link.step(DialInput::Addresses(vec![address("192.0.2.1")]));
    for longest in [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] {
        link.fail();
        let pause = link.dial.wake_at().unwrap().since(link.now).as_millis();
        assert!((longest / 2..=longest).contains(&pause), "{pause} of {longest}");
        link.wake();
    }
    link.fail();
    assert_eq!(link.step(DialInput::PeerConnected), [connect("192.0.2.1", "192.0.2.1")]);
}
