//! Logs callers in, and gives each set of credentials a number, so that only equal ones share connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidelog_client::Config;
use tidelog_protocol::security::ANONYMOUS;
use tidelog_registry_client::{Header, header};
use tidelog_service::caller::{Access, Caller, LoginError, Sessions};
use tidelog_service::client::Security;
use tidelog_service::rest::CallerTarget;
use tidelog_sql_service::SERVER_LOGIN;

const SESSIONS_MAX: usize = 1_000;

struct Session {
    number: u64,
    /// The Kafka user who has logged in.
    user: Option<String>,
    security: Security,
}

/// The sender of one request.
pub(crate) struct Login {
    pub(crate) caller: tidelog_sql_service::Caller,
    pub(crate) audited: Caller,
    pub(crate) security: Security,
    /// The headers with which another service of this process acts for the caller.
    pub(crate) forwarded: Vec<Header>,
}

pub(crate) struct Logins {
    sessions: Sessions<Arc<Session>>,
    access: Access,
    has_acls: bool,
    next_number: AtomicU64,
}

impl Logins {
    pub(crate) fn new(access: Access, target: CallerTarget, client: &Config) -> Self {
        let config = Config { bootstrap: target.bootstrap, ..client.clone() };
        let sessions = Sessions::new(access.clone(), target.identity, config, SESSIONS_MAX);
        Self { sessions, access, has_acls: target.has_acls, next_number: AtomicU64::new(SERVER_LOGIN + 1) }
    }

    pub(crate) async fn log_in(&self, mut audited: Caller, authorization: Option<&[u8]>) -> Result<Login, LoginError> {
        let open = |user, security| {
            Arc::new(Session { number: self.next_number.fetch_add(1, Ordering::Relaxed), user, security })
        };
        let session = self.sessions.find(audited.address, authorization, open).await?;
        if let Some(user) = &session.user {
            audited.principal = format!("User:{user}");
        }
        let is_anonymous = audited.principal == ANONYMOUS && session.user.is_none();
        // The ACLs of anonymous callers may differ by their addresses.
        let user = if is_anonymous && self.has_acls { audited.address.to_string() } else { audited.principal.clone() };
        let password = authorization.map(|it| ("Authorization", String::from_utf8_lossy(it).into_owned()));
        let forwarded = password.into_iter().chain(self.access.forwarding_header(&audited));
        Ok(Login {
            caller: tidelog_sql_service::Caller { user, login: session.number },
            security: session.security.clone(),
            forwarded: forwarded.map(|(name, value)| header(name, value)).collect(),
            audited,
        })
    }

    pub(crate) async fn expire_forever(&self) {
        self.sessions.expire_forever().await;
    }
}
