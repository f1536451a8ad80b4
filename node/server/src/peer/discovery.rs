//! Finds out which node listens at an address in `--join`, so that the broker can send messages to it.

use std::sync::Arc;
use std::time::Duration;

use tidelog_broker::effect::Input;
use tidelog_broker::membership::PeerAddress;
use tidelog_broker::peer_links::{ConnectError, Lane, Target};
use tidelog_protocol::rng::Rng;
use tidelog_service::{debug, warn};
use tokio::time::sleep;

use super::dialer::{self, Dialer, jitter_seed, new_backoff};
use super::hello::code;
use super::registry::Registry;
use crate::inbox::{Inbox, Message};
use crate::limits::PEER_RETRY_MIN;
use crate::tls::PeerTls;

/// The pause between two attempts of a member. The node at the address may have left the cluster for good.
const MEMBER_RETRY: Duration = Duration::from_secs(5);

pub(super) struct Discovery {
    pub(super) address: PeerAddress,
    pub(super) registry: Arc<Registry>,
    pub(super) tls: Option<PeerTls>,
    pub(super) inbox: Inbox,
}

impl Discovery {
    /// Repeats the lookup until this node has a metadata image, because a name may stand for several nodes.
    pub(super) async fn run(self) {
        while !self.registry.has_table() {
            sleep(PEER_RETRY_MIN).await;
        }
        let address = self.address.to_string();
        let mut backoff = new_backoff();
        let mut rng = Rng::stream(jitter_seed(), &[]);
        let mut last_reason = None;
        loop {
            let result = self.look_up().await;
            let is_member = self.registry.other_members().is_some();
            match result {
                Ok(()) if is_member => return,
                Ok(()) => last_reason = None,
                Err(ConnectError { reason, .. }) if is_member || last_reason.as_ref() == Some(&reason) => {
                    debug!(address, reason, "cannot connect to an address in --join");
                }
                Err(ConnectError { reason, .. }) => {
                    warn!(
                        address,
                        reason,
                        "cannot connect to an address in --join; retrying. It must be the peer port of a member, which \
                         a single node opens with --peer-listen"
                    );
                    last_reason = Some(reason);
                }
            }
            sleep(if is_member { MEMBER_RETRY } else { Duration::from_micros(backoff.fail_with_jitter(&mut rng).0) })
                .await;
        }
    }

    async fn look_up(&self) -> Result<(), ConnectError> {
        for (node, socket) in dialer::identify(&self.address).await? {
            if node == self.registry.own.node {
                self.check_is_itself(&Target { address: self.address.clone(), socket }).await?;
            } else {
                self.registry.discovered(node, &self.address);
                self.inbox.input(Input::Discovered { node });
            }
        }
        Ok(())
    }

    /// Stops this node if the one at the address, which has the same id, shows that it can never join.
    async fn check_is_itself(&self, target: &Target) -> Result<(), ConnectError> {
        let Self { address, registry, .. } = self;
        let node = registry.own.node;
        let dialer = Dialer { registry: Arc::clone(registry), to: node, tls: self.tls.clone() };
        let Err(error) = dialer.connect(target, Lane::Control).await else { return Ok(()) };
        let is_alone = registry.has_always_been_alone();
        let problem = match error.code {
            Some(code::ITSELF) if registry.contacts.join.len() == 1 && registry.other_members().is_none() => {
                return Err("this is the node's own address".to_owned().into());
            }
            Some(code::ITSELF) => return Ok(()),
            Some(code::DUPLICATE_NODE_ID | code::FOREIGN_CLUSTER) if is_alone => format!(
                "cannot join the cluster at {address}, because the node there also has the id {node}: start this one \
                 with another --node-id and an empty data directory"
            ),
            _ => return Err(error),
        };
        self.inbox.send(Message::PortLost(problem));
        Ok(())
    }
}
