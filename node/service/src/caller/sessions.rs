//! Keeps a service's Kafka clients, and all else that it caches, apart for each user and address.
//!
//! The brokers check the passwords. A caller sends its password with every request, so a session is only a cache: if it
//! has expired or was evicted, the next request creates another.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use tidelog_client::{Config, Failure, Operation};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::security::Secret;
use tidelog_sasl::Mechanism;
use tokio::sync::Semaphore;

use super::access::{Access, basic_credentials};
use crate::claim::ClaimError;
use crate::client::{Driver, Security, password_credentials};
use crate::tls::ClientTls;

/// How long a password is accepted without asking the brokers again, if the node sees no change to any user.
const VERIFIED_FOR: Duration = Duration::from_secs(30);
const IDLE_MAX: Duration = Duration::from_secs(15 * 60);
/// Bounds the connections and the hashing that unknown passwords can cause.
const CONCURRENT_LOGINS_MAX: usize = 2;

/// The principal with which a service's clients log in.
pub enum Identity {
    /// All callers share one principal.
    Shared(Security),
    /// Each caller logs in with the password of its request. The mechanisms are tried in this order.
    PerUser { tls: Option<ClientTls>, mechanisms: Vec<Mechanism> },
}

/// The reason that a request has no session.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error("Log in with the name and the password of a Kafka user.")]
    Unauthorized,
    #[error("This broker cannot check a login now. /readyz has the reason.")]
    NotOpen,
    #[error("{0}")]
    Failed(Failure),
}

/// The user and the address, each if it makes a difference to the brokers.
type Key = (Option<String>, Option<IpAddr>);

#[derive(Clone)]
struct Entry<S> {
    session: S,
    login: Option<Login>,
    used: Instant,
}

#[derive(Clone)]
struct Login {
    password: Secret,
    mechanism: Mechanism,
    verified: Instant,
    users_revision: u64,
}

/// The sessions of one service. `S` is a handle to whatever the service keeps for a caller.
pub struct Sessions<S> {
    access: Access,
    identity: Identity,
    /// For the clients that check passwords.
    config: Config,
    entries: Mutex<BTreeMap<Key, Entry<S>>>,
    entries_max: usize,
    attempts: Semaphore,
    /// An address runs one attempt at a time, so that its guesses cannot keep other addresses waiting.
    turns: Mutex<BTreeMap<IpAddr, Weak<Semaphore>>>,
}

impl<S: Clone> Sessions<S> {
    /// Beyond `sessions_max`, the session that was used least recently is dropped.
    pub fn new(access: Access, identity: Identity, config: Config, sessions_max: usize) -> Self {
        Self {
            access,
            identity,
            config,
            entries: Mutex::default(),
            entries_max: sessions_max.max(1),
            attempts: Semaphore::new(CONCURRENT_LOGINS_MAX),
            turns: Mutex::default(),
        }
    }

    /// Returns the session for a request with this address and `Authorization` header. `open` creates a new one from
    /// the Kafka user, if there is one, and the settings that all clients of the session must use.
    pub async fn find(
        &self,
        address: IpAddr,
        authorization: Option<&[u8]>,
        open: impl FnOnce(Option<String>, Security) -> S,
    ) -> Result<S, LoginError> {
        let claimed = self.access.signer.as_ref().map(|_| address);
        let (tls, mechanisms) = match &self.identity {
            Identity::PerUser { tls, mechanisms } => (tls, mechanisms),
            Identity::Shared(security) => {
                let known = self.entries().get(&(None, claimed)).map(|entry| entry.session.clone());
                let session = known.unwrap_or_else(|| open(None, self.access.connect_from(address, security.clone())));
                return Ok(self.store((None, claimed), session, None));
            }
        };
        let (user, password) = authorization.and_then(basic_credentials).ok_or(LoginError::Unauthorized)?;
        let key = (Some(user.clone()), claimed);
        let security = |mechanism| {
            let credentials = password_credentials(mechanism, user.clone(), password.clone());
            self.access.connect_from(address, Security::new(tls.clone(), Some(credentials)))
        };
        // This is read first, so that a change during the check causes another check.
        let users_revision = self.access.node.as_ref().map_or(0, |node| node.users_revision());
        let verified =
            |mechanism| Some(Login { password: password.clone(), mechanism, verified: Instant::now(), users_revision });
        let known = self.entries().get(&key).cloned();
        let mut rejected = None;
        if let Some(Entry { session, login: Some(login), .. }) = known
            && login.password == password
        {
            if login.verified.elapsed() < VERIFIED_FOR && login.users_revision == users_revision {
                return Ok(self.store(key, session, Some(login)));
            }
            if self.accepts(security(login.mechanism)).await? {
                return Ok(self.store(key, session, verified(login.mechanism)));
            }
            self.entries().remove(&key);
            rejected = Some(login.mechanism);
        }
        let _turn = self.turn_of(address).acquire_owned().await;
        let _attempt = self.attempts.acquire().await;
        for &mechanism in mechanisms {
            if rejected != Some(mechanism) && self.accepts(security(mechanism)).await? {
                return Ok(self.store(key, open(Some(user.clone()), security(mechanism)), verified(mechanism)));
            }
        }
        Err(LoginError::Unauthorized)
    }

    /// Returns the session of a user whose password the brokers accepted when they were last asked, however long ago.
    /// This is for requests that a service serves while it cannot reach the brokers.
    pub fn find_cached(&self, address: IpAddr, authorization: Option<&[u8]>) -> Option<S> {
        let (user, password) = authorization.and_then(basic_credentials)?;
        let key = (Some(user), self.access.signer.as_ref().map(|_| address));
        let mut entries = self.entries();
        let entry = entries.get_mut(&key)?;
        if entry.login.as_ref()?.password != password {
            return None;
        }
        entry.used = Instant::now();
        Some(entry.session.clone())
    }

    /// Drops the sessions for which `keep` returns false.
    pub fn retain(&self, keep: impl Fn(&S) -> bool) {
        self.entries().retain(|_, entry| keep(&entry.session));
    }

    /// Drops the sessions of callers who have stopped sending requests, with their passwords.
    pub async fn expire_forever(&self) {
        loop {
            tokio::time::sleep(VERIFIED_FOR).await;
            self.entries().retain(|_, entry| entry.used.elapsed() < IDLE_MAX);
        }
    }

    /// Logs in on a new connection. Returns false if the brokers reject the password.
    async fn accepts(&self, security: Security) -> Result<bool, LoginError> {
        if !self.access.accepts_clients() {
            return Err(LoginError::NotOpen);
        }
        let mut driver = Box::new(Driver::with_security(self.config.clone(), security));
        match driver.run(Operation::DescribeFeatures).await {
            Ok(_) => Ok(true),
            Err(Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, message })
                if !ClaimError::is_cause_of(&message) =>
            {
                Ok(false)
            }
            Err(failure) => Err(LoginError::Failed(failure)),
        }
    }

    fn turn_of(&self, address: IpAddr) -> Arc<Semaphore> {
        let mut turns = self.turns.lock().expect("the lock is not poisoned");
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(&address).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        turns.insert(address, Arc::downgrade(&turn));
        turn
    }

    fn store(&self, key: Key, session: S, login: Option<Login>) -> S {
        let mut entries = self.entries();
        entries.insert(key, Entry { session: session.clone(), login, used: Instant::now() });
        if entries.len() > self.entries_max {
            let oldest = entries.values().map(|entry| entry.used).min();
            entries.retain(|_, entry| Some(entry.used) != oldest);
        }
        session
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Key, Entry<S>>> {
        self.entries.lock().expect("the lock is not poisoned")
    }
}
