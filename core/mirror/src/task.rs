//! One attempt of a task, and its interface to the host.

use tidelog_client as client;
use tidelog_client::link::CONN_IDS;
use tidelog_connect::SourceOffsets;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_spi::{FromConnector, ToConnector};

use crate::checkpoint::Checkpoints;
use crate::class::MirrorConnector;
use crate::clients::{Clients, Error};
use crate::config::{Config, Kind, Role};
use crate::context::{Context, Subject, Timer};
use crate::heartbeat;
use crate::naming::HEARTBEATS;
use crate::setup::Setup;
use crate::source::Source;

/// A blocked client is reported when two consecutive checks find it.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// An event that the host passes to a task.
#[derive(Debug)]
pub enum Input {
    /// [`Output::wake_at`] has been reached. Early and extra wake-ups are harmless.
    Wake,
    /// A message from the Connect runtime.
    Runtime(ToConnector),
    /// An event on one of the task's connections.
    Net(client::Input),
}

/// The work for the host after a step.
#[derive(Debug)]
pub struct Output {
    /// The network effects, in order.
    pub net: Vec<client::Effect>,
    /// The messages to the Connect runtime, in order.
    pub messages: Vec<FromConnector>,
    /// When to pass [`Input::Wake`]. Replaces the time of the previous step.
    pub wake_at: Option<Instant>,
}

enum Job {
    Source(Box<Source>),
    Checkpoints(Box<Checkpoints>),
    Heartbeats(Timer),
}

/// One attempt of a mirror connector's task.
pub struct MirrorTask {
    kind: Kind,
    cx: Context,
    /// `None` before the task is opened, and if the connector is disabled.
    job: Option<(Setup, Job)>,
    stall_check: Timer,
    was_blocked: bool,
    has_ended: bool,
}

impl MirrorTask {
    /// Creates an attempt. `worker` is the configuration of the client with which the runtime produces its records.
    ///
    /// # Errors
    ///
    /// Returns a one-line message if a setting is invalid.
    pub fn new(connector: &MirrorConnector, worker: &client::Config) -> Result<Self, String> {
        let mut config = Config::read(connector.kind, &connector.settings)?;
        config.worker_topics.clone_from(&connector.worker_topics);
        let clients = Clients::new(&config.clients, worker);
        let (cx, stall_check) = (Context::new(config, connector.task, clients), Timer::new(Some(STALL_CHECK_INTERVAL)));
        Ok(Self { kind: connector.kind, cx, job: None, stall_check, was_blocked: false, has_ended: false })
    }

    /// Returns for each client its cluster, `source` or `target`, and its `security.protocol`, `ssl.*` and `sasl.*`.
    /// `None` stands for the settings of the runtime's client.
    pub fn security_settings(&self) -> impl Iterator<Item = (&str, Option<Vec<(&str, &str)>>)> {
        self.cx.config.clients.by_role.iter().map(|client| {
            let settings = client.security.as_ref();
            (client.cluster, settings.map(|all| all.iter().map(|(key, value)| (&key[..], &value[..])).collect()))
        })
    }

    /// Returns the index in [`Self::security_settings`] of the client that a connection belongs to.
    pub fn client_of(conn: u64) -> usize {
        (conn / CONN_IDS) as usize
    }

    /// Processes one input. After [`FromConnector::Closed`] or [`FromConnector::Failed`], the task does nothing.
    pub fn step(&mut self, now: Now, input: Input) -> Output {
        let mut net = Vec::new();
        (self.cx.clients.now, self.cx.wake_at) = (now, None);
        if !self.has_ended
            && let Err(Error { class, why }) = self.advance(input, &mut net)
        {
            self.cx.messages.push(FromConnector::Failed { class, why });
            self.has_ended = true;
        }
        let wake_at = self.cx.wake_at.into_iter().chain(self.cx.clients.deadline()).min().filter(|_| !self.has_ended);
        Output { net, messages: std::mem::take(&mut self.cx.messages), wake_at }
    }

    fn advance(&mut self, input: Input, net: &mut Vec<client::Effect>) -> Result<(), Error> {
        match (input, &mut self.job) {
            (Input::Wake, _) => {}
            (Input::Net(input), _) => self.cx.clients.on_net(&input, net),
            (Input::Runtime(ToConnector::Produced { first, positions }), Some((_, Job::Source(source)))) => {
                source.on_produced(first, &positions, &mut self.cx);
            }
            (Input::Runtime(message), _) => {
                if let Some(offsets) = self.cx.outbox.handle(vec![message], &mut self.cx.messages) {
                    self.open(&offsets)?;
                }
            }
        }
        self.cx.clients.flush(net);
        self.drive()?;
        while self.cx.clients.flush(net) {
            self.drive()?;
        }
        if self.job.is_some() && self.stall_check.fires(&mut self.cx) {
            let obstacle = self.cx.clients.obstacle();
            let was_blocked = std::mem::replace(&mut self.was_blocked, obstacle.is_some());
            self.cx.report(Subject::Brokers, obstacle.filter(|_| was_blocked).as_slice());
        }
        let is_busy = matches!(&self.job, Some((_, Job::Source(source))) if source.has_unwritten_syncs());
        if self.cx.outbox.is_closing() && !is_busy {
            self.cx.outbox.close(&mut self.cx.messages);
            self.has_ended = true;
        }
        Ok(())
    }

    fn open(&mut self, offsets: &SourceOffsets) -> Result<(), Error> {
        let cx = &mut self.cx;
        cx.messages.push(FromConnector::Opened);
        let unused = Vec::from_iter(cx.config.clients.unused.iter().cloned()).join(", ");
        if cx.task.index == 0 && !unused.is_empty() {
            cx.warn(format!("these client settings have no effect: {unused}"));
        }
        self.job = Some(match self.kind {
            _ if !cx.config.is_enabled => return Ok(()),
            Kind::Source => {
                let topic = cx.config.emits_offset_syncs.then(|| cx.offset_syncs_topic());
                (Setup::new(cx.config.clients.offset_syncs_admin, topic), Job::Source(Source::new(offsets, cx)?.into()))
            }
            Kind::Checkpoint => {
                let topic = cx.config.emit_checkpoints.map(|_| cx.config.naming.checkpoints_topic());
                (Setup::new(Role::TargetAdmin, topic), Job::Checkpoints(Checkpoints::new(offsets, cx).into()))
            }
            Kind::Heartbeat => {
                let topic = cx.config.emit_heartbeats.map(|_| HEARTBEATS.to_owned());
                (Setup::new(Role::TargetAdmin, topic), Job::Heartbeats(Timer::new(cx.config.emit_heartbeats)))
            }
        });
        Ok(())
    }

    fn drive(&mut self) -> Result<(), Error> {
        let Some((setup, job)) = &mut self.job else { return Ok(()) };
        if setup.drive(&mut self.cx)? {
            match job {
                Job::Source(source) => source.drive(&mut self.cx)?,
                Job::Checkpoints(checkpoints) => checkpoints.drive(&mut self.cx)?,
                Job::Heartbeats(timer) => heartbeat::drive(timer, &mut self.cx),
            }
        }
        self.cx.config.pattern_failure().map_or(Ok(()), |why| Err(Error::config(why.clone())))
    }
}
