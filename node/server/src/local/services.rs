//! Gives the HTTP services in a node's process the node's users, limits and audit log.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidelog_service::caller::{Action, AuditEvent, Caller, Node};
use tokio::sync::watch;

use crate::audit::{AuditQueue, Entry};
use crate::metrics::ClientCounters;
use crate::net::Port;
use crate::sasl::UserTable;

pub(crate) struct ServiceHost {
    pub(crate) port: watch::Receiver<Port>,
    pub(crate) users: Arc<UserTable>,
    pub(crate) failed_login_delay: Duration,
    pub(crate) audit: Option<Arc<AuditQueue>>,
    pub(crate) counters: Arc<ClientCounters>,
}

impl Node for ServiceHost {
    fn accepts_clients(&self) -> bool {
        *self.port.borrow() == Port::Open
    }

    fn users_revision(&self) -> u64 {
        self.users.revision()
    }

    fn failed_login_delay(&self) -> Duration {
        self.failed_login_delay
    }

    fn audit(&self, Caller { principal, address }: &Caller, event: &AuditEvent<'_>) -> bool {
        let entry = |action: &Action, result| {
            let Action { api, operation, resource_type, resource, detail } = action;
            Entry::change(principal, *address, api, result).of(operation, resource_type, resource, detail)
        };
        let entry = match *event {
            AuditEvent::LoginFailed(port) => {
                self.counters.authentication_failures.fetch_add(1, Ordering::Relaxed);
                Entry::login(port, *address, principal, "Basic").failed("unknown user or wrong password")
            }
            AuditEvent::Denied(action) => entry(action, "CLUSTER_AUTHORIZATION_FAILED").denied(),
            AuditEvent::Change(action, result) => entry(action, result),
        };
        self.audit.as_ref().map(|audit| audit.record(entry)).is_some()
    }
}
