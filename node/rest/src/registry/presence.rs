//! Keeps a registry in a group while it runs, so that the command line and the console protect its topic.
//!
//! The group coordinates nothing, and the registry also works if it may not join.

use std::time::Duration;

use tidelog_client::{GroupConfig, MembershipConfig, Operation};
use tidelog_protocol::time;
use tidelog_registry::Settings;
use tidelog_service::client::{Driver, Security};
use tidelog_service::state_topics::REGISTRY_PROTOCOL;
use tidelog_service::warn;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

/// How long a registry that was killed still counts as running.
const SESSION: time::Duration = time::Duration::from_secs(10);
/// How long the group may delay the start or the stop of a registry.
const DELAY_MAX: Duration = Duration::from_secs(2);
const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// A request to leave the group. The sender is dropped when that is done.
pub(super) type Departure = oneshot::Sender<()>;

/// Ends the protection of the registry's topic, which would otherwise outlast the process by some seconds.
pub(super) async fn announce_stop(departures: mpsc::UnboundedSender<Departure>) {
    let (departure, done) = oneshot::channel();
    let _ = departures.send(departure);
    let _ = done.await;
}

pub(super) struct Presence {
    driver: Box<Driver>,
    config: MembershipConfig,
    has_warned: bool,
}

impl Presence {
    pub(super) fn new(settings: &Settings, security: Security) -> Self {
        let name = format!("{REGISTRY_PROTOCOL}-{}", settings.topic);
        let group = GroupConfig { session: SESSION, rebalance: SESSION, ..GroupConfig::new(name) };
        Self {
            driver: Box::new(Driver::with_security(settings.client.clone(), security)),
            config: MembershipConfig::new(group, REGISTRY_PROTOCOL, REGISTRY_PROTOCOL, Vec::<u8>::new().into()),
            has_warned: false,
        }
    }

    /// Starts to join the group, and waits briefly for the result.
    pub(super) async fn join(&mut self) {
        let _ = self.driver.run(Operation::StartMembership { config: Box::new(self.config.clone()) }).await;
        let deadline = Instant::now() + DELAY_MAX;
        while Instant::now() < deadline
            && self.driver.client().membership().is_some_and(|it| it.generation.is_none() && it.failure.is_none())
        {
            let _ = timeout(JOIN_CHECK_INTERVAL, self.driver.next()).await;
        }
    }

    /// Stays in the group until it is asked to leave.
    pub(super) async fn stay(mut self, mut departures: mpsc::UnboundedReceiver<Departure>) {
        let departure = loop {
            let failure = self.driver.client().membership().and_then(|it| it.failure.clone());
            if let Some(failure) = &failure
                && !std::mem::replace(&mut self.has_warned, true)
            {
                warn!("the schema registry's topic is not protected from deletion, because it cannot join {failure}");
            }
            tokio::select! {
                Some(departure) = departures.recv() => break departure,
                // No operation is pending, so this only sends the heartbeats.
                _ = timeout(RETRY_INTERVAL, self.driver.next()) => {}
            }
            if failure.is_some() {
                self.leave().await;
                self.join().await;
            }
        };
        self.leave().await;
        drop(departure);
    }

    async fn leave(&mut self) {
        let _ = timeout(DELAY_MAX, self.driver.run(Operation::EndMembership)).await;
    }
}
