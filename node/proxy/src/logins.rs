//! Logs callers in, and gives each set of credentials a number, so that only equal ones share connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tidelog_client::Config;
use tidelog_protocol::security::ANONYMOUS;
use tidelog_registry_client::{Header, header};
use tidelog_service::caller::{Access, Caller, LoginError, Sessions};
use tidelog_service::client::Security;
use tidelog_service::rest::CallerTarget;

use crate::registry::Forwarding;

const SESSIONS_MAX: usize = 1_000;

/// The credentials with which the proxy acts for a caller.
pub(crate) struct Login {
    pub(crate) caller: tidelog_proxy::Caller,
    pub(crate) security: Security,
    pub(crate) registry_headers: Vec<Header>,
}

struct Session {
    /// The Kafka user who has logged in.
    user: Option<String>,
    security: Security,
    /// By owner. The accounts of `--http-auth FILE` share a session.
    logins: Mutex<BTreeMap<String, Arc<Login>>>,
}

pub(crate) struct Logins {
    sessions: Sessions<Arc<Session>>,
    access: Access,
    has_acls: bool,
    forwarding: Forwarding,
    last_number: AtomicU64,
}

impl Logins {
    pub(crate) fn new(access: Access, target: CallerTarget, config: Config, forwarding: Forwarding) -> Self {
        let sessions = Sessions::new(access.clone(), target.identity, config, SESSIONS_MAX);
        Self { sessions, access, has_acls: target.has_acls, forwarding, last_number: AtomicU64::new(0) }
    }

    pub(crate) async fn log_in(
        &self,
        mut caller: Caller,
        authorization: Option<&[u8]>,
    ) -> Result<Arc<Login>, LoginError> {
        let open = |user, security| Arc::new(Session { user, security, logins: Mutex::default() });
        let session = self.sessions.find(caller.address, authorization, open).await?;
        if let Some(user) = &session.user {
            caller.principal = format!("User:{user}");
        }
        let is_anonymous = caller.principal == ANONYMOUS && session.user.is_none();
        // Only its address tells the ACLs of an anonymous caller from those of another.
        let owner = if is_anonymous && self.has_acls { caller.address.to_string() } else { caller.principal.clone() };
        let mut logins = session.logins.lock().expect("the lock is not poisoned");
        let login = logins.entry(owner).or_insert_with_key(|owner| {
            let mut registry_headers = Vec::new();
            if self.forwarding != Forwarding::Nothing && !is_anonymous {
                registry_headers
                    .extend(authorization.map(|it| header("Authorization", String::from_utf8_lossy(it).into_owned())));
            }
            if self.forwarding == Forwarding::Everything {
                registry_headers
                    .extend(self.access.forwarding_header(&caller).map(|(name, value)| header(name, value)));
            }
            let login = self.last_number.fetch_add(1, Ordering::Relaxed);
            let caller = tidelog_proxy::Caller { user: owner.clone(), login };
            Arc::new(Login { caller, security: session.security.clone(), registry_headers })
        });
        Ok(Arc::clone(login))
    }

    pub(crate) async fn expire_forever(&self) {
        self.sessions.expire_forever().await;
    }
}
