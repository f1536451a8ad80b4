//! The trait that every oracle implements, and the arguments of its hooks.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_broker::broker::{Audit, Broker, GroupStatus};
use tidelog_broker::controller::command::Origin;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Effect;
use tidelog_broker::event::Event;
use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::object_store::names::Count;
use tidelog_broker::peer_protocol::{GroupMessage, SnapshotMessage};
use tidelog_broker::security::Identity;
use tidelog_properties::fields::Groups;
use tidelog_properties::history::History;
use tidelog_properties::producers::Offer;
use tidelog_properties::whitebox::RestoredGroup;
use tidelog_properties::{DetailedViolation, Fact, Stamp};
use tidelog_protocol::id::{ClusterId, ConnId, FileId, Index, NodeId, OpId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::{Request, Response};
use tidelog_protocol::time::{Instant, Now, Timestamp};

use super::findings::Findings;
use crate::disturbances::Disturbances;
use crate::machine::disk::Disk;
use crate::machine::host::{Host, Process};
use crate::machine::inbox::Ticket;
use crate::scenario::{Scenario, TopicSpec};
use crate::workload::shared_state::{MODEL_CHECK_CLIENT_ID, RECOVERED_CLIENT_ID, SharedState};

/// Observes a run and reports violations of its rules. Every hook does nothing by default.
///
/// An oracle reports through the [`Findings`] that each hook receives. One that wraps a checker of `tidelog_properties`
/// may leave the violations in the checker, and implement [`Oracle::is_clean`] and [`Oracle::violations`] instead.
#[expect(unused_variables, reason = "the default hooks ignore their arguments")]
pub(crate) trait Oracle {
    /// The rules that `--without NAME` disables, separated by spaces. Includes related rules that the world checks.
    fn rules() -> &'static str
    where
        Self: Sized;

    /// Creates the oracle for a run of `scenario`.
    fn new(scenario: &Scenario) -> Self
    where
        Self: Sized;

    /// A broker's process started.
    fn on_start(&mut self, cx: &mut Context<'_>) {}

    /// A broker reported ready for the first time since it started.
    fn on_ready(&mut self, cx: &mut Context<'_>, replicas: &[GroupStatus]) {}

    /// A broker's process ended, and all its connections with it. Also called when a stopped machine loses power.
    fn on_exit(&mut self, cx: &mut Context<'_>) {}

    /// A broker took a step in a run with bursts. Its events and effects follow.
    fn on_step(&mut self, cx: &mut Context<'_>, step: &Stepped<'_>) {}

    /// A broker emitted an event.
    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {}

    /// A broker is about to handle a client's request.
    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {}

    /// A broker sent a response to a client.
    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {}

    /// Something happened on a client connection in a run with security. The requests and responses of tenants
    /// and guests reach only this hook.
    fn on_access(&mut self, cx: &mut Context<'_>, process: &Process, conn: ConnId, access: Access<'_>) {}

    /// A client connection closed. Called twice if the broker closed it: then, and when the broker is notified.
    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {}

    /// A broker sent a Raft message to a peer.
    fn on_raft_message(&mut self, cx: &mut Context<'_>, message: &GroupMessage) {}

    /// A broker sent part of a snapshot transfer to the broker `to`.
    fn on_snapshot_message(&mut self, cx: &mut Context<'_>, host: &Host, to: NodeId, message: &SnapshotMessage) {}

    /// An envelope reached a broker that had not started yet when the envelope was sent.
    fn on_stale_envelope(&mut self, cx: &mut Context<'_>) {}

    /// A broker received an envelope seconds after it was sent.
    fn on_late_envelope(&mut self, cx: &mut Context<'_>) {}

    /// A broker's timer fired, which happens at least once per tick.
    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {}

    /// A broker issued a disk command, which the disk has not started yet.
    fn on_disk_command(&mut self, cx: &mut Context<'_>, host: &Host, command: &DiskCommand) {}

    /// A broker issued a durable write to its journal.
    fn on_journal_write(&mut self, cx: &mut Context<'_>, op: OpId) {}

    /// A disk operation of any kind succeeded.
    fn on_disk_done(&mut self, cx: &mut Context<'_>, op: OpId) {}

    /// A broker issued a request to the object store.
    fn on_store_command(&mut self, cx: &mut Context<'_>, host: &Host, command: &StoreCommand) {}

    /// An object changes. The broker that caused this may have crashed since.
    fn on_store_change(&mut self, cx: &mut Context<'_>, change: StoreChange<'_>) {}

    /// A broker's disk became full, and stays full until `until`.
    fn on_disk_full(&mut self, cx: &mut Context<'_>, until: u64) {}

    /// A stopped broker's disk was replaced with an empty one.
    fn on_wipe(&mut self, cx: &mut Context<'_>) {}

    /// The operator has given up a majority of a Raft group, and may recover it from this broker.
    fn on_loss_accepted(&mut self, cx: &mut Context<'_>, group: RaftGroupId) {}

    /// The controller was recovered offline from this broker's log.
    fn on_log_recovered(&mut self, cx: &mut Context<'_>, log: &RecoveredLog<'_>) {}

    /// The controller was recovered offline, after this broker had started `boots` times.
    fn on_controller_recovered(&mut self, cx: &mut Context<'_>, boots: u64) {}

    /// All disks were lost at the cut of a backup, and the stopped brokers have disks that were restored from it.
    fn on_restore(&mut self, cx: &mut Context<'_>, restored: &Restoration<'_>) {}

    /// A broker's state and files were audited at the end of the run.
    fn on_audit(&mut self, cx: &mut Context<'_>, audit: &Audit) {}

    /// A broker was audited after a period without client requests.
    fn on_idle_audit(&mut self, cx: &mut Context<'_>, idle: &IdleAudit<'_>) {}

    /// Called periodically once all faults have ended.
    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {}

    /// The final consumers have read every partition.
    fn on_reads_done(&mut self, run: &Run<'_>, findings: &mut Findings) {}

    /// The time that brokers get after the final reads to respond to pending requests is over.
    fn on_drained(&mut self, run: &Run<'_>, findings: &mut Findings) {}

    /// The run has ended. Not called if it was cut short or has already violated a safety rule.
    fn on_finish(&mut self, run: &Run<'_>, findings: &mut Findings) {}

    /// Whether [`Oracle::violations`] is empty. Called after every event of the run, so it must be cheap.
    fn is_clean(&self) -> bool {
        true
    }

    /// The invariant violations that the oracle has collected itself.
    fn violations(&self) -> Vec<DetailedViolation> {
        Vec::new()
    }
}

/// Identifies a request among all running brokers.
pub(crate) type RequestKey = (NodeId, ConnId, RequestId);

/// The first argument of the hooks that are about one broker.
pub(crate) struct Context<'a> {
    /// The virtual time, in microseconds.
    pub(crate) now: u64,
    pub(crate) node: NodeId,
    pub(crate) findings: &'a mut Findings,
}

impl Context<'_> {
    pub(crate) fn stamp(&self) -> Stamp {
        Stamp::broker(self.now, self.node)
    }

    /// Describes the current event. `action` completes the sentence "Broker 1 ...".
    pub(crate) fn fact(&self, action: impl std::fmt::Display) -> Fact {
        Fact::broker(self.now, self.node, action)
    }
}

/// The first argument of the hooks that are about the whole run.
pub(crate) struct Run<'a> {
    /// The virtual time, in microseconds.
    pub(crate) now: u64,
    pub(crate) scenario: &'a Scenario,
    pub(crate) hosts: &'a [Host],
    pub(crate) history: &'a History,
    pub(crate) shared: &'a SharedState,
    pub(crate) disturbances: &'a Disturbances,
}

/// The argument of [`Oracle::on_access`].
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    /// The client is about to log in with the password that belongs to this salt.
    LoginBegan {
        salt: &'a str,
    },
    /// The client authenticated, for the first time or again.
    LoggedIn(&'a Identity),
    /// The host read a request on the SASL listener and queued it for the broker.
    Admitted,
    Request(RequestId, &'a Request),
    /// The broker has taken a step with requests, and the oracles have seen its events.
    Stepped,
    Response(RequestId, &'a Response),
}

/// The argument of [`Oracle::on_store_change`], with the name of the object if it concerns one.
#[derive(Clone, Copy)]
pub(crate) enum StoreChange<'a> {
    Put(&'a str, &'a Bytes),
    /// The object goes to a store that only this broker has, or is damaged on its way.
    PutElsewhere(&'a str, &'a Bytes),
    Deleted(&'a str),
    /// A lifecycle rule deletes the object, or a bit flips in it.
    Expired(&'a str),
    /// The broker gets an empty store of its own.
    Unmounted,
    /// The store returns to an earlier state, which lacks these objects.
    RolledBack(&'a BTreeMap<String, Bytes>),
    /// The operator copies them back.
    CopiedBack,
    /// Another copy of the cluster stores this count.
    ForeignCount(Count),
}

/// A step of a broker.
pub(crate) struct Stepped<'a> {
    /// The inputs that have entered the queue since the previous step.
    pub(crate) arrived: &'a [Ticket],
    /// The inputs of this step, at least one.
    pub(crate) taken: &'a [Ticket],
    pub(crate) effects: &'a [Effect],
    /// Its time, in microseconds.
    pub(crate) cost: u64,
    /// The bytes that were reserved for listings before the step.
    pub(crate) reserved_before: u64,
    /// The same after the step.
    pub(crate) reserved: u64,
}

/// An event of a broker.
pub(crate) struct Emitted<'a> {
    pub(crate) event: &'a Event,
    /// The broker, after the step that emitted the event.
    pub(crate) broker: &'a Broker,
    pub(crate) disk: &'a Disk,
    /// The broker's clocks in that step, without a clock glitch.
    pub(crate) clocks: Now,
    /// Whether that step was the broker's first after a pause or a clock leap.
    pub(crate) after_pause: bool,
}

/// A request that a broker is about to handle.
pub(crate) struct Received<'a> {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    pub(crate) request: &'a Request,
    pub(crate) broker: &'a Broker,
    /// The broker's own clocks.
    pub(crate) wall: Timestamp,
    pub(crate) mono: Instant,
    pub(crate) topics: &'a [TopicSpec],
    /// Resolves a partition to its Raft group with the broker's metadata.
    pub(crate) raft_groups: Groups<'a>,
    /// The batches of a Produce request that gets a response. A batch is `None` if it is invalid or if the broker does
    /// not know its partition.
    pub(crate) batches: Option<&'a [Option<Offer>]>,
}

impl Received<'_> {
    /// Whether the request belongs to the model check, which verifies every field of the response itself.
    pub(crate) fn is_model_check(&self) -> bool {
        self.request.header.client_id.as_deref() == Some(MODEL_CHECK_CLIENT_ID)
    }

    /// Whether the client's offsets and group state can go back in a forced recovery. Its workload checks them.
    pub(crate) fn may_lose_state(&self) -> bool {
        self.request.header.client_id.as_deref() == Some(RECOVERED_CLIENT_ID)
    }
}

/// A response that a broker sent.
pub(crate) struct Responded<'a> {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    pub(crate) response: &'a Response,
    /// The client's account, if ACLs and quotas apply to it.
    pub(crate) user: Option<&'static str>,
    pub(crate) broker: &'a Broker,
    pub(crate) topics: &'a [TopicSpec],
    /// Resolves a partition to its Raft group with the broker's metadata.
    pub(crate) raft_groups: Groups<'a>,
    /// The broker must know of every leader that was elected before this time.
    pub(crate) leaders_known_until: u64,
    pub(crate) hosts: &'a [Host],
    pub(crate) disturbances: &'a Disturbances,
}

/// The audit of a broker that has had time to clean up.
pub(crate) struct IdleAudit<'a> {
    pub(crate) audit: &'a Audit,
    /// Whether the broker has also stopped writing to its journal.
    pub(crate) journal_is_idle: bool,
    /// A file on the disk that belongs to none of the broker's replicas.
    pub(crate) orphan: Option<FileId>,
}

/// The argument of [`Oracle::on_restore`].
pub(crate) struct Restoration<'a> {
    pub(crate) original: ClusterId,
    /// The id of the restored cluster.
    pub(crate) cluster: ClusterId,
    pub(crate) groups: &'a [RestoredGroup],
}

/// The log from which the controller was recovered offline.
pub(crate) struct RecoveredLog<'a> {
    /// The index of its last entry.
    pub(crate) last: Index,
    /// The commands that the recovery evaluated, whether or not they were committed.
    pub(crate) commands: &'a [Origin],
    /// The index of the recovered image.
    pub(crate) checkpoint: Index,
}
