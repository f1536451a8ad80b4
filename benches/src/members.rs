//! Minimal consumer group members, which join together and then only send heartbeats.

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidelog_core::kafka::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
    SyncGroupRequest, SyncGroupRequestAssignment,
};
use tidelog_core::kafka::{ErrorCode, RequestBody, ResponseBody};

use crate::client::Client;
use crate::figures::Spans;
use crate::requests;

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of a member's subscription metadata and of its assignment.
const PAYLOAD_BYTES: usize = 100;

/// A consumer group member.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The group id.
    pub group: String,
    /// The member id, which is empty until the coordinator assigns one.
    pub id: String,
    /// The generation, which is 0 before the first join.
    pub generation: i32,
}

impl Member {
    /// Creates a member that has not joined yet.
    pub fn new(group: String) -> Self {
        Self { group, ..Self::default() }
    }

    /// Builds a JoinGroup request.
    pub fn join(&self) -> RequestBody {
        RequestBody::JoinGroup(JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 60_000,
            member_id: self.id.clone(),
            protocol_type: "bench".to_owned(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "none".to_owned(),
                metadata: Bytes::from_static(&[7; PAYLOAD_BYTES]),
            }],
            ..JoinGroupRequest::default()
        })
    }

    /// Applies the response to [`Member::join`] and returns it. The group leader's response lists all members.
    ///
    /// # Errors
    ///
    /// Fails if the coordinator rejected the join.
    pub fn joined(&mut self, response: ResponseBody) -> io::Result<JoinGroupResponse> {
        let ResponseBody::JoinGroup(joined) = response else { return Err(unexpected(&response)) };
        if joined.error_code != 0 && joined.error_code != ErrorCode::MemberIdRequired.code() {
            return Err(io::Error::other(format!("cannot join {}: error {}", self.group, joined.error_code)));
        }
        self.id.clone_from(&joined.member_id);
        self.generation = joined.generation_id;
        Ok(joined)
    }

    /// Builds a SyncGroup request. The group leader's request carries all assignments.
    pub fn sync(&self, joined: &JoinGroupResponse) -> RequestBody {
        let assign = |member_id: &String| SyncGroupRequestAssignment {
            member_id: member_id.clone(),
            assignment: Bytes::from_static(&[8; PAYLOAD_BYTES]),
        };
        RequestBody::SyncGroup(SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            assignments: joined.members.iter().map(|member| assign(&member.member_id)).collect(),
            ..SyncGroupRequest::default()
        })
    }

    /// Builds a Heartbeat request.
    pub fn heartbeat(&self) -> RequestBody {
        RequestBody::Heartbeat(HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            ..HeartbeatRequest::default()
        })
    }
}

fn unexpected(response: &ResponseBody) -> io::Error {
    io::Error::other(format!("unexpected response type: {response:?}"))
}

/// Waits until a single-node cluster has a group coordinator.
///
/// # Errors
///
/// Fails on an I/O error or after one minute.
pub fn await_coordinator(client: &mut Client) -> io::Result<()> {
    let started = Instant::now();
    while started.elapsed() < COORDINATOR_TIMEOUT {
        let request = FindCoordinatorRequest { coordinator_keys: vec!["any".to_owned()], ..Default::default() };
        let ResponseBody::FindCoordinator(found) = client.call(&RequestBody::FindCoordinator(request))? else {
            return Err(io::Error::other("unexpected response type"));
        };
        if found.coordinators.first().is_some_and(|found| found.error_code == 0) {
            return Ok(());
        }
        thread::sleep(Duration::from_millis(50));
    }
    Err(io::Error::other("no group coordinator is available after 60 s"))
}

/// Forms a group with one member per connection. The broker needs a nonzero initial rebalance delay.
///
/// # Errors
///
/// Fails on an I/O error, or if the group does not form in one rebalance.
pub fn form_group(group: &str, clients: &mut [Client]) -> io::Result<Vec<Member>> {
    let mut members = vec![Member::new(group.to_owned()); clients.len()];
    for (client, member) in clients.iter_mut().zip(&mut members) {
        let response = client.call(&member.join())?;
        member.joined(response)?;
    }
    let responses = call_all(clients, members.iter().map(Member::join))?;
    let joined: Vec<_> = members
        .iter_mut()
        .zip(responses)
        .map(|(member, response)| member.joined(response))
        .collect::<io::Result<_>>()?;
    let synced = call_all(clients, members.iter().zip(&joined).map(|(member, joined)| member.sync(joined)))?;
    for response in synced {
        match response {
            ResponseBody::SyncGroup(synced) if synced.error_code == 0 => {}
            rejected => return Err(io::Error::other(format!("SyncGroup failed for {group}: {rejected:?}"))),
        }
    }
    Ok(members)
}

/// Sends one request on each connection, then reads all responses.
///
/// # Errors
///
/// See [`Client::receive`].
pub fn call_all(clients: &mut [Client], bodies: impl Iterator<Item = RequestBody>) -> io::Result<Vec<ResponseBody>> {
    let bodies: Vec<RequestBody> = bodies.collect();
    for (client, body) in clients.iter_mut().zip(&bodies) {
        client.send(&requests::frame(body, 0))?;
    }
    clients.iter_mut().zip(&bodies).map(|(client, body)| client.receive(&requests::header(body, 0))).collect()
}

/// Opens `count` connections.
///
/// # Errors
///
/// Fails on an I/O error.
pub fn connect(address: SocketAddr, count: usize) -> io::Result<Vec<Client>> {
    (0..count).map(|_| Client::connect(address)).collect()
}

/// Sends a heartbeat for each member once per `every`, until `end`. Returns the response latencies.
///
/// # Errors
///
/// Fails on an I/O error or a rejected heartbeat.
pub fn send_heartbeats(client: &mut Client, members: &[Member], every: Duration, end: Instant) -> io::Result<Spans> {
    let mut spans = Spans::default();
    let started = Instant::now();
    for (nth, member) in (0_u32..).zip(members.iter().cycle()) {
        let due = started + every * nth / members.len() as u32;
        if due >= end {
            break;
        }
        thread::sleep(due.saturating_duration_since(Instant::now()));
        match client.call(&member.heartbeat())? {
            ResponseBody::Heartbeat(alive) if alive.error_code == 0 => spans.add(due.elapsed()),
            rejected => return Err(io::Error::other(format!("heartbeat failed for {member:?}: {rejected:?}"))),
        }
    }
    Ok(spans)
}
