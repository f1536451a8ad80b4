//! Logs callers in. Only requests of one owner with equal credentials get the same login number, and so share
//! connections and caches.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidelog_client::{Config, call};
use tidelog_protocol::security::{ANONYMOUS, AclOperation};
use tidelog_registry_client::{Header, header};
use tidelog_rest::service::{self, SERVER_LOGIN};
use tidelog_service::caller::{Access, Caller, Identity, LoginError, Sessions};
use tidelog_service::client::{Driver, Security};
use tokio::time::timeout;

const SESSIONS_MAX: usize = 1_000;
/// How long [`Logins::log_in_cached`] waits for the brokers to confirm a password that they have accepted before.
const CONFIRMATION_MAX: Duration = Duration::from_secs(2);
/// How long it does not ask again after the brokers have failed to respond.
const OUTAGE_PAUSE: Duration = Duration::from_secs(10);
/// Half of Prometheus' default timeout. The series without names matter most while the brokers do not respond.
const SCRAPE_LOGIN_MAX: Duration = Duration::from_secs(5);

/// Where and as whom the callers of a service log in.
pub struct CallerTarget {
    pub bootstrap: Vec<(String, u16)>,
    pub identity: Identity,
    /// Whether the brokers may deny a caller something.
    pub has_acls: bool,
}

/// Where and as whom a service with a login of its own uses the brokers, and where and as whom its callers do.
pub struct Brokers {
    pub bootstrap: Vec<(String, u16)>,
    pub security: Security,
    pub callers: CallerTarget,
}

/// The sender of one request, and the credentials with which a service acts for it.
pub struct Login {
    /// The sender as the state machine knows it.
    pub caller: service::Caller,
    /// The sender as the audit log names it.
    pub audited: Caller,
    pub security: Security,
    pub is_anonymous: bool,
    /// The request's `Authorization` header. Nothing has checked that of an anonymous sender.
    pub authorization: Option<Header>,
    /// Names the sender to another service of this process. It must not be sent to any other.
    pub forwarding: Option<Header>,
}

struct Session {
    /// The Kafka user who has logged in.
    user: Option<String>,
    security: Security,
    /// The login number of each owner. The accounts of `--http-auth FILE` share a session.
    numbers: Mutex<BTreeMap<String, u64>>,
}

pub struct Logins {
    sessions: Sessions<Arc<Session>>,
    config: Config,
    access: Access,
    has_acls: bool,
    next_number: AtomicU64,
    last_outage: Mutex<Option<Instant>>,
}

impl Logins {
    /// The clients that check passwords have the settings of `client`, except for its brokers.
    pub fn new(access: &Access, target: CallerTarget, client: &Config) -> Self {
        let config = Config { bootstrap: target.bootstrap, ..client.clone() };
        Self {
            sessions: Sessions::new(access.clone(), target.identity, config.clone(), SESSIONS_MAX),
            config,
            access: access.clone(),
            has_acls: target.has_acls,
            next_number: AtomicU64::new(SERVER_LOGIN + 1),
            last_outage: Mutex::default(),
        }
    }

    pub(crate) async fn log_in(&self, caller: Caller, authorization: Option<&[u8]>) -> Result<Login, LoginError> {
        let session = self.find(caller.address, authorization).await?;
        Ok(self.login(&session, caller, authorization))
    }

    /// Like [`Self::log_in`], but a known password stays valid while the brokers cannot confirm it.
    pub(crate) async fn log_in_cached(
        &self,
        caller: Caller,
        authorization: Option<&[u8]>,
    ) -> Result<Login, LoginError> {
        let Some(cached) = self.sessions.find_cached(caller.address, authorization) else {
            return self.log_in(caller, authorization).await;
        };
        let last_outage = *self.last_outage.lock().expect("the lock is not poisoned");
        if last_outage.is_some_and(|at| at.elapsed() < OUTAGE_PAUSE) {
            return Ok(self.login(&cached, caller, authorization));
        }
        let session = match timeout(CONFIRMATION_MAX, self.find(caller.address, authorization)).await {
            Ok(verdict @ (Ok(_) | Err(LoginError::Unauthorized))) => verdict?,
            _ => {
                *self.last_outage.lock().expect("the lock is not poisoned") = Some(Instant::now());
                cached
            }
        };
        Ok(self.login(&session, caller, authorization))
    }

    /// Returns whether a caller whom the guard has admitted may see the metrics that name topics and groups. A Kafka
    /// user needs Describe on the cluster, with which it could list all of them.
    pub async fn may_see_names(&self, address: IpAddr, authorization: Option<&[u8]>) -> bool {
        let check = async {
            let Ok(session) = self.find(address, authorization).await else { return false };
            if session.user.is_none() || !self.has_acls {
                return true;
            }
            let mut driver = Box::new(Driver::with_security(self.config.clone(), session.security.clone()));
            let rights = driver.request(call::describe_cluster_rights()).await;
            rights.is_ok_and(|rights| rights.contains(&AclOperation::Describe))
        };
        timeout(SCRAPE_LOGIN_MAX, check).await.unwrap_or(false)
    }

    async fn find(&self, address: IpAddr, authorization: Option<&[u8]>) -> Result<Arc<Session>, LoginError> {
        let open = |user, security| Arc::new(Session { user, security, numbers: Mutex::default() });
        self.sessions.find(address, authorization, open).await
    }

    fn login(&self, session: &Session, mut audited: Caller, authorization: Option<&[u8]>) -> Login {
        if let Some(user) = &session.user {
            audited.principal = format!("User:{user}");
        }
        let is_anonymous = audited.principal == ANONYMOUS && session.user.is_none();
        // Only its address tells the ACLs of an anonymous caller from those of another.
        let owner = if is_anonymous && self.has_acls { audited.address.to_string() } else { audited.principal.clone() };
        let mut numbers = session.numbers.lock().expect("the lock is not poisoned");
        let number = numbers.entry(owner.clone()).or_insert_with(|| self.next_number.fetch_add(1, Ordering::Relaxed));
        Login {
            caller: service::Caller { user: owner, login: *number },
            security: session.security.clone(),
            is_anonymous,
            authorization: authorization.map(|it| header("Authorization", String::from_utf8_lossy(it).into_owned())),
            forwarding: self.access.forwarding_header(&audited).map(|(name, value)| header(name, value)),
            audited,
        }
    }

    pub(crate) async fn expire_forever(&self) {
        self.sessions.expire_forever().await;
    }
}
