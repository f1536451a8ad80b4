//! Asks the brokers which topics a caller may write to. The registry has no ACLs of its own.

use std::time::Duration;

use tidelog_client::{Config, Failure, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::security::AclOperation;
use tidelog_registry::{Right, Settings};
use tidelog_service::caller::LoginError;
use tidelog_service::client::Driver;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use crate::{CallerTarget, Login};

/// Each check has connections of its own.
const CONCURRENT_CHECKS_MAX: usize = 2;
const CLUSTER_ID_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Rights {
    config: Config,
    has_acls: bool,
    topic: String,
    checks: Semaphore,
    cluster_id: OnceCell<String>,
}

impl Rights {
    pub(super) fn new(target: &CallerTarget, settings: &Settings) -> Self {
        let bootstrap = target.bootstrap.clone();
        Self {
            config: Config { bootstrap, delivery_timeout: settings.timeout, ..settings.client.clone() },
            has_acls: target.has_acls,
            topic: settings.topic.clone(),
            checks: Semaphore::new(CONCURRENT_CHECKS_MAX),
            cluster_id: OnceCell::new(),
        }
    }

    /// Returns the settings of the clients that act for callers.
    pub(super) fn client(&self) -> &Config {
        &self.config
    }

    /// Returns whether the brokers grant a right to the caller.
    pub(super) async fn has(&self, login: &Login, right: Right<'_>) -> Result<bool, LoginError> {
        let topics = match right {
            _ if !self.has_acls => return Ok(true),
            Right::Read => return Ok(true),
            Right::WriteTopic(topic) => vec![topic, self.topic.as_str()],
            Right::WriteRegistry => vec![self.topic.as_str()],
        };
        let _check = self.checks.acquire().await;
        let mut driver = Box::new(Driver::with_security(self.config.clone(), login.security.clone()));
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
    pub(super) async fn cluster_id(&self, login: &Login) -> Option<&String> {
        let describe = async || {
            let mut driver = Box::new(Driver::with_security(self.config.clone(), login.security.clone()));
            driver.request(call::describe(Some(Vec::new()))).await.ok().and_then(|it| it.cluster_id).ok_or(())
        };
        timeout(CLUSTER_ID_TIMEOUT, self.cluster_id.get_or_try_init(describe)).await.ok()?.ok()
    }

    /// Names the ACL that grants a right.
    pub(super) fn describe(&self, right: Right<'_>) -> String {
        match right {
            Right::WriteTopic(topic) => format!("Write on topic {topic} or {}", self.topic),
            _ => format!("Write on topic {}", self.topic),
        }
    }
}
