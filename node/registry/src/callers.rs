//! Logs callers in, and asks the brokers which topics they may write to. The registry has no ACLs of its own.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tidelog_client::{Config, Failure, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::security::AclOperation;
use tidelog_registry::{Right, Settings};
use tidelog_service::caller::{Access, LoginError, Sessions};
use tidelog_service::client::{Driver, Security};
use tidelog_service::rest::CallerTarget;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

const SESSIONS_MAX: usize = 1_000;
/// Each check has connections of its own.
const CONCURRENT_CHECKS_MAX: usize = 2;
/// How long a lookup by id waits for the brokers to confirm a password that they have accepted before.
const CONFIRMATION_MAX: Duration = Duration::from_secs(2);
/// How long such lookups do not ask again after the brokers have failed to respond.
const OUTAGE_PAUSE: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Session {
    /// The Kafka user who has logged in.
    pub(crate) user: Option<String>,
    security: Security,
}

pub(crate) struct Callers {
    sessions: Sessions<Session>,
    config: Config,
    has_acls: bool,
    topic: String,
    checks: Semaphore,
    last_outage: Mutex<Option<Instant>>,
    cluster_id: OnceCell<String>,
}

impl Callers {
    pub(crate) fn new(access: Access, target: CallerTarget, settings: &Settings) -> Self {
        let config =
            Config { bootstrap: target.bootstrap, delivery_timeout: settings.timeout, ..settings.client.clone() };
        Self {
            sessions: Sessions::new(access, target.identity, config.clone(), SESSIONS_MAX),
            config,
            has_acls: target.has_acls,
            topic: settings.topic.clone(),
            checks: Semaphore::new(CONCURRENT_CHECKS_MAX),
            last_outage: Mutex::default(),
            cluster_id: OnceCell::new(),
        }
    }

    pub(crate) async fn log_in(&self, address: IpAddr, authorization: Option<&[u8]>) -> Result<Session, LoginError> {
        self.sessions.find(address, authorization, |user, security| Session { user, security }).await
    }

    /// Like [`Self::log_in`], but a known password stays valid while the brokers cannot confirm it.
    pub(crate) async fn log_in_cached(
        &self,
        address: IpAddr,
        authorization: Option<&[u8]>,
    ) -> Result<Session, LoginError> {
        let Some(cached) = self.sessions.find_cached(address, authorization) else {
            return self.log_in(address, authorization).await;
        };
        let last_outage = *self.last_outage.lock().expect("the lock is not poisoned");
        if last_outage.is_some_and(|at| at.elapsed() < OUTAGE_PAUSE) {
            return Ok(cached);
        }
        match timeout(CONFIRMATION_MAX, self.log_in(address, authorization)).await {
            Ok(result @ (Ok(_) | Err(LoginError::Unauthorized))) => result,
            _ => {
                *self.last_outage.lock().expect("the lock is not poisoned") = Some(Instant::now());
                Ok(cached)
            }
        }
    }

    /// Returns whether the brokers grant a right to the caller.
    pub(crate) async fn has_right(&self, session: &Session, right: Right<'_>) -> Result<bool, LoginError> {
        let topics = match right {
            _ if !self.has_acls => return Ok(true),
            Right::Read => return Ok(true),
            Right::WriteTopic(topic) => vec![topic, self.topic.as_str()],
            Right::WriteRegistry => vec![self.topic.as_str()],
        };
        let _check = self.checks.acquire().await;
        let mut driver = Box::new(Driver::with_security(self.config.clone(), session.security.clone()));
        for topic in topics {
            match driver.request(call::describe_topic_rights(topic.to_owned())).await {
                Ok(operations) if operations.contains(&AclOperation::Write) => return Ok(true),
                Ok(_) => {}
                Err(Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, .. }) => {
                    return Err(LoginError::Unauthorized);
                }
                Err(failure) => return Err(LoginError::Failed(failure)),
            }
        }
        Ok(false)
    }

    /// Returns the id of the Kafka cluster, if the brokers respond soon.
    pub(crate) async fn cluster_id(&self, session: &Session) -> Option<&String> {
        let describe = async || {
            let mut driver = Box::new(Driver::with_security(self.config.clone(), session.security.clone()));
            driver.request(call::describe(Some(Vec::new()))).await.ok().and_then(|it| it.cluster_id).ok_or(())
        };
        timeout(CONFIRMATION_MAX, self.cluster_id.get_or_try_init(describe)).await.ok()?.ok()
    }

    /// Names the ACL that grants a right.
    pub(crate) fn describe(&self, right: Right<'_>) -> String {
        match right {
            Right::WriteTopic(topic) => format!("Write on topic {topic} or {}", self.topic),
            _ => format!("Write on topic {}", self.topic),
        }
    }

    pub(crate) async fn expire_forever(&self) {
        self.sessions.expire_forever().await;
    }
}
