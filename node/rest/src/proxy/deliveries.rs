//! Reports the responses to fetches that do not reach their sockets, so that their records are not skipped.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use tidelog_proxy::Input;
use tidelog_service::http::Connection;
use tokio::sync::mpsc;

/// The owner, the group and the name of a consumer instance.
type Instance = [String; 3];

pub(super) struct Deliveries {
    inputs: mpsc::UnboundedSender<Input>,
    /// The latest fetch, until its response has been written.
    sending: Mutex<BTreeMap<Instance, u64>>,
}

impl Deliveries {
    pub(super) fn new(inputs: mpsc::UnboundedSender<Input>) -> Self {
        Self { inputs, sending: Mutex::default() }
    }

    /// Call this before the proxy gets the fetch. A caller who fetches before the last response has been written
    /// has given that one up, even if its connection has not failed yet.
    pub(super) fn begin(self: &Arc<Self>, id: u64, user: &str, [group, name]: [&str; 2]) -> Delivery {
        let instance = [user, group, name].map(str::to_owned);
        if let Some(stalled) = self.sending().insert(instance.clone(), id) {
            let _ = self.inputs.send(Input::Undelivered(stalled));
        }
        Delivery { all: Arc::clone(self), id, instance, is_sent: false }
    }

    fn sending(&self) -> MutexGuard<'_, BTreeMap<Instance, u64>> {
        self.sending.lock().expect("the lock is not poisoned")
    }
}

/// Reports a fetch as undelivered when it is dropped, unless its response was sent.
pub(super) struct Delivery {
    all: Arc<Deliveries>,
    id: u64,
    instance: Instance,
    is_sent: bool,
}

impl Delivery {
    /// Call this when the response is ready.
    pub(super) fn send_on(self, connection: &Connection) {
        connection.after_response(move || self.finish());
    }

    fn finish(mut self) {
        self.is_sent = true;
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let mut sending = self.all.sending();
        if sending.get(&self.instance) == Some(&self.id) {
            sending.remove(&self.instance);
        }
        if !self.is_sent {
            let _ = self.all.inputs.send(Input::Undelivered(self.id));
        }
    }
}
