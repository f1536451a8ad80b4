//! The link to another broker: performs the lookups and opens the connections that its [`Dial`] requests.
//!
//! A failure is logged as a warning only if it differs from the previous one. The loss of a stable connection is logged
//! at debug level, because the result of the next attempt is more informative.

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use tidelog_broker::membership::{PeerAddress, removal_message};
use tidelog_broker::peer_links::{ConnectError, Dial, DialEffect, DialInput, Lane, Outbox, Target};
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time;
use tidelog_service::{debug, info, warn};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::sleep;

use super::dialer::{Dialer, jitter_seed, new_backoff, resolve};
use super::hello::code;
use super::queue::Queue;
use super::writer::send_queued;
use crate::host::TcpStream;
use crate::inbox::{Inbox, Message};
use crate::metrics::{Direction, PeerConnections};
use crate::tls::Stream;

/// The sending side of the connections to another broker.
pub(super) struct Link {
    pub(super) dialer: Dialer,
    pub(super) connections: Arc<PeerConnections>,
    pub(super) queue: Arc<Queue>,
    /// Notified when the other broker connects to this one, which shows that it is up.
    pub(super) peer_connected: Arc<Notify>,
    /// Closed when the link is no longer needed.
    pub(super) addresses: watch::Receiver<Vec<PeerAddress>>,
    pub(super) inbox: Inbox,
}

/// The attempt to connect, or the sending on the connection.
type Activity<'a> = Pin<Box<dyn Future<Output = Result<Progress, ConnectError>> + Send + 'a>>;

enum Progress {
    Connected(Target, Box<Stream<TcpStream>>),
    /// The queue is closed and drained.
    Done,
}

/// What the log already shows about a link.
#[derive(Default)]
struct Logged {
    is_connected: bool,
    error: Option<String>,
}

impl Link {
    /// Sends envelopes until the link is no longer needed.
    pub(super) async fn run(self) {
        let to = self.dialer.to;
        let started = Instant::now();
        let now = || time::Instant(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
        let mut dial = Dial::new(new_backoff(), jitter_seed(), Mutants::NONE);
        let mut addresses = self.addresses.clone();
        let (reporter, mut lookups) = mpsc::unbounded_channel();
        let mut activity: Activity<'_> = Box::pin(pending());
        let mut logged = Logged::default();
        let mut is_connected = false;
        let mut effects = Vec::new();
        let mut input = DialInput::Addresses(addresses.borrow_and_update().clone());
        loop {
            dial.step(now(), input, &mut effects);
            for effect in effects.drain(..) {
                match effect {
                    DialEffect::Resolve(address) => look_up(address, reporter.clone()),
                    DialEffect::Connect(target) => {
                        self.queue.with(Outbox::drop_stale);
                        activity = Box::pin(self.connect(target));
                    }
                    DialEffect::Disconnect => {
                        (activity, is_connected) = (Box::pin(pending()), false);
                        self.connections.closed(to, Direction::Outbound);
                        self.queue.with(Outbox::clear);
                    }
                    DialEffect::Down { address, error, was_stable } => {
                        self.down(&address, error, was_stable, &mut logged)
                    }
                }
            }
            let pause = dial.wake_at().map(|at| std::time::Duration::from_micros(at.since(now()).0));
            input = tokio::select! {
                biased;
                progress = &mut activity => match progress {
                    Ok(Progress::Connected(target, stream)) => {
                        self.up(&target.address, stream.is_tls(), &mut logged);
                        (activity, is_connected) = (Box::pin(self.send(target, *stream)), true);
                        DialInput::Connected
                    }
                    Ok(Progress::Done) => return self.connections.closed(to, Direction::Outbound),
                    Err(error) => {
                        (activity, is_connected) = (Box::pin(pending()), false);
                        self.connections.closed(to, Direction::Outbound);
                        DialInput::Failed(error)
                    }
                },
                Some(resolved) = lookups.recv() => resolved,
                changed = addresses.changed() => match changed {
                    Ok(()) => DialInput::Addresses(addresses.borrow_and_update().clone()),
                    Err(_) => break,
                },
                () = self.peer_connected.notified() => DialInput::PeerConnected,
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => DialInput::Wake,
            };
        }
        if is_connected {
            // Delivery is best-effort, so errors are ignored.
            let _ = activity.await;
        }
        self.connections.closed(to, Direction::Outbound);
    }

    async fn connect(&self, target: Target) -> Result<Progress, ConnectError> {
        self.dialer.registry.warn_if_bound_to_loopback(self.dialer.to, target.socket);
        let stream = self.dialer.connect(&target, Lane::Control).await?;
        Ok(Progress::Connected(target, Box::new(stream)))
    }

    /// Sends on both lanes until one of them fails.
    async fn send(&self, target: Target, control: Stream<TcpStream>) -> Result<Progress, ConnectError> {
        let data = async {
            if self.queue.wait(Lane::Data, |outbox| outbox.has_data_lane().then_some(())).await.is_none() {
                return Ok(());
            }
            let stream = self.dialer.connect(&target, Lane::Data).await?;
            send_queued(stream, &self.queue, Lane::Data).await
        };
        tokio::try_join!(biased; send_queued(control, &self.queue, Lane::Control), data)?;
        Ok(Progress::Done)
    }

    fn up(&self, address: &PeerAddress, is_tls: bool, logged: &mut Logged) {
        let to = self.dialer.to;
        self.connections.opened(to, Direction::Outbound, is_tls);
        if !std::mem::replace(&mut logged.is_connected, true) {
            let dropped = self.queue.with(|outbox| outbox.dropped());
            info!(%to, address = address.to_string(), tls = is_tls, dropped, "connected to broker");
        }
    }

    fn down(&self, address: &PeerAddress, error: ConnectError, was_stable: bool, logged: &mut Logged) {
        self.stop_node_if_fatal(&error, address);
        self.queue.with(Outbox::clear);
        let to = self.dialer.to;
        let address = address.to_string();
        let reason = error.reason;
        if was_stable {
            // If reconnecting fails, that error is logged as the warning.
            debug!(%to, address, reason, "lost the connection to broker");
            *logged = Logged::default();
        } else if logged.error.as_ref() == Some(&reason) {
            debug!(%to, address, reason, "still cannot connect to broker");
        } else {
            warn!(%to, address, reason, "cannot connect to broker; retrying");
            *logged = Logged { is_connected: false, error: Some(reason) };
        }
    }

    /// Stops this node if the rejection shows that it can never be a member.
    fn stop_node_if_fatal(&self, error: &ConnectError, address: &PeerAddress) {
        let registry = &self.dialer.registry;
        let is_single_node = registry.other_members().is_some() && registry.has_always_been_alone();
        let problem = match error.code {
            Some(code::REMOVED) => removal_message(registry.own.node),
            // For a node that has had peers, another cluster may have taken over the address of one that left.
            Some(code::FOREIGN_CLUSTER) if is_single_node => format!(
                "cannot join the cluster at {address}, because this node's data directory belongs to another cluster: \
                 start it with an empty data directory, or without --join"
            ),
            _ => return,
        };
        self.inbox.send(Message::PortLost(problem));
    }
}

fn look_up(address: PeerAddress, reporter: mpsc::UnboundedSender<DialInput>) {
    tokio::spawn(async move {
        let result = resolve(&address).await;
        // The link may have ended.
        let _ = reporter.send(DialInput::Resolved(address, result));
    });
}
