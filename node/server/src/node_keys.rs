//! The public keys with which the nodes of the cluster sign the addresses of their services' callers.
//!
//! A node has a new key after each start. When a claim has an unknown key, this broker requests the node's current one
//! from its peer port. So a key is as trustworthy as anything else that comes from that port.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tidelog_protocol::id::NodeId;
use tidelog_service::claim::{Claim, PublicKey};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// The pause between two requests to one node. Any client can cause a request.
const REQUEST_PAUSE: Duration = Duration::from_millis(500);

/// The reason that the key of a claim is not accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UntrustedKey {
    #[error("the claim of an address was not signed by a broker of this cluster")]
    Foreign,
    #[error("the claim of an address cannot be verified, because the peer port of broker {0} is not available")]
    Unavailable(NodeId),
}

pub(crate) struct NodeKeys {
    node: NodeId,
    pub(crate) own: PublicKey,
    /// The nodes to which this one has a link.
    others: Mutex<BTreeMap<NodeId, Arc<RemoteKey>>>,
}

struct RemoteKey {
    wanted: Notify,
    /// The last key that was received, and whether the last request has succeeded.
    latest: watch::Sender<(Option<PublicKey>, bool)>,
}

impl NodeKeys {
    pub(crate) fn new(node: NodeId, own: PublicKey) -> Self {
        Self { node, own, others: Mutex::default() }
    }

    /// Succeeds if the claim has the key of the node that it names.
    pub(crate) async fn check(&self, claim: &Claim) -> Result<(), UntrustedKey> {
        if claim.node == self.node && claim.key == self.own {
            return Ok(());
        }
        let remote = self.others().get(&claim.node).cloned().ok_or(UntrustedKey::Foreign)?;
        let mut latest = remote.latest.subscribe();
        if latest.borrow_and_update().0 != Some(claim.key) {
            remote.wanted.notify_one();
            drop(remote);
            // Fails if the link to that node is closed meanwhile.
            let _ = latest.changed().await;
        }
        let (key, is_current) = *latest.borrow();
        match key == Some(claim.key) {
            true => Ok(()),
            false if is_current => Err(UntrustedKey::Foreign),
            false => Err(UntrustedKey::Unavailable(claim.node)),
        }
    }

    /// Requests the key of a node whenever a claim needs it. The link to that node logs why it is down.
    pub(crate) async fn refresh_forever<F>(&self, node: NodeId, request_key: impl Fn() -> F)
    where
        F: Future<Output = Option<PublicKey>>,
    {
        let remote = Arc::new(RemoteKey { wanted: Notify::new(), latest: watch::channel((None, false)).0 });
        self.others().insert(node, Arc::clone(&remote));
        let _registration = Registration { keys: self, node, remote: &remote };
        loop {
            remote.wanted.notified().await;
            let key = request_key().await;
            remote.latest.send_modify(|latest| *latest = (key.or(latest.0), key.is_some()));
            sleep(REQUEST_PAUSE).await;
        }
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<RemoteKey>>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Forgets the key of a node when its link closes, unless a newer link has taken over.
struct Registration<'a> {
    keys: &'a NodeKeys,
    node: NodeId,
    remote: &'a Arc<RemoteKey>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.keys.others().retain(|node, remote| *node != self.node || !Arc::ptr_eq(remote, self.remote));
    }
}
