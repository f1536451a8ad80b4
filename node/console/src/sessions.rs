//! The Kafka clients and the history of each identity. Everything that the console caches belongs to one session.
//!
//! The brokers check the passwords. A browser sends its password with every request, so a session is only a cache: if
//! it has expired or was evicted, the next request creates another.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_client::{Failure, Operation};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::security::Secret;
use tidelog_sasl::Mechanism;
use tidelog_server::local_broker::LocalBroker;
use tokio::sync::Semaphore;
use tokio::task::spawn_local;

use super::activity;
use super::history::History;
use super::kafka::{Pool, connect};
use super::problem::Problem;
use super::target::{Identity, Target};
use crate::client::{Security, password_credentials};
use crate::tls::ClientTls;

/// The clients of the shared session. A user's session has one.
const SHARED_CLIENTS: usize = 4;
/// How long a password is accepted without asking the brokers again.
const VERIFIED_FOR: Duration = Duration::from_secs(30);
const IDLE_MAX: Duration = Duration::from_secs(15 * 60);
/// Bounds the connections and the hashing that unknown passwords can cause.
const CONCURRENT_LOGINS_MAX: usize = 2;
const ACCOUNT_BYTES_MAX: usize = 4_096;

pub(super) struct Session {
    /// The Kafka user who has logged in, or `None` for the shared identity.
    pub(super) user: Option<String>,
    pub(super) clients: Pool,
    pub(super) history: History,
}

#[derive(Clone)]
struct Login {
    session: Rc<Session>,
    password: Secret,
    mechanism: Mechanism,
    verified: Instant,
}

pub(super) enum Sessions {
    Shared(Rc<Session>),
    PerUser(Box<Users>),
}

pub(super) struct Users {
    broker: Rc<LocalBroker>,
    bootstrap: Vec<(String, u16)>,
    tls: Option<ClientTls>,
    mechanisms: Vec<Mechanism>,
    logins: RefCell<BTreeMap<String, Login>>,
    logins_max: usize,
    attempts: Semaphore,
}

impl Session {
    /// Creates a session, and samples its history until it is dropped.
    fn start(user: Option<String>, clients: Pool) -> Rc<Self> {
        let session = Rc::new(Self { user, clients, history: History::default() });
        spawn_local(Self::sample(Rc::downgrade(&session)));
        session
    }

    async fn sample(weak: Weak<Self>) {
        while let Some(session) = weak.upgrade() {
            let pause = activity::sample_watched(&session.clients, &session.history).await;
            drop(session);
            tokio::time::sleep(pause).await;
        }
    }
}

impl Sessions {
    pub(super) fn new(broker: LocalBroker, Target { bootstrap, identity }: Target, logins_max: usize) -> Self {
        let broker = Rc::new(broker);
        match identity {
            Identity::Shared(security) => {
                Self::Shared(Session::start(None, Pool::new(broker, bootstrap, security, SHARED_CLIENTS)))
            }
            Identity::PerUser { tls, mechanisms } => {
                let (logins, attempts) = (RefCell::default(), Semaphore::new(CONCURRENT_LOGINS_MAX));
                Self::PerUser(Box::new(Users { broker, bootstrap, tls, mechanisms, logins, logins_max, attempts }))
            }
        }
    }

    /// Returns the session for a request with this `Authorization` header.
    pub(super) async fn find(&self, authorization: Option<&str>) -> Result<Rc<Session>, Problem> {
        match self {
            Self::Shared(session) => Ok(Rc::clone(session)),
            Self::PerUser(users) => {
                let (user, password) = authorization.and_then(basic_credentials).ok_or_else(login_required)?;
                users.log_in(user, password).await
            }
        }
    }

    /// Drops the sessions of users who have stopped sending requests, with their passwords.
    pub(super) async fn expire_forever(&self) {
        while let Self::PerUser(users) = self {
            tokio::time::sleep(VERIFIED_FOR).await;
            users.logins.borrow_mut().retain(|_, login| login.verified.elapsed() < IDLE_MAX);
        }
    }
}

impl Users {
    async fn log_in(&self, user: String, password: Secret) -> Result<Rc<Session>, Problem> {
        let known = self.logins.borrow().get(&user).filter(|login| login.password == password).cloned();
        if let Some(login) = known {
            if login.verified.elapsed() < VERIFIED_FOR && !login.session.clients.was_rejected() {
                return Ok(login.session);
            }
            if !login.session.clients.was_rejected() && self.verify(login.mechanism, &user, &password).await?.is_some()
            {
                return Ok(self.store(user, Login { verified: Instant::now(), ..login }));
            }
            self.logins.borrow_mut().remove(&user);
        }
        let _attempt = self.attempts.acquire().await;
        for &mechanism in &self.mechanisms {
            if let Some(security) = self.verify(mechanism, &user, &password).await? {
                let clients = Pool::new(Rc::clone(&self.broker), self.bootstrap.clone(), security, 1);
                let session = Session::start(Some(user.clone()), clients);
                return Ok(self.store(user, Login { session, password, mechanism, verified: Instant::now() }));
            }
        }
        Err(login_required())
    }

    /// Logs in on a new connection. Returns `None` if the brokers reject the password.
    async fn verify(&self, mechanism: Mechanism, user: &str, password: &Secret) -> Result<Option<Security>, Problem> {
        if !self.broker.is_open() {
            return Err(Problem::unavailable("This broker cannot check a login now. /readyz has the reason."));
        }
        let credentials = password_credentials(mechanism, user.to_owned(), password.clone());
        let security = Security::new(self.tls.clone(), Some(credentials));
        match connect(&self.bootstrap, &security).run(Operation::DescribeFeatures).await {
            Ok(_) => Ok(Some(security)),
            Err(Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, .. }) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }

    fn store(&self, user: String, login: Login) -> Rc<Session> {
        let (mut logins, session) = (self.logins.borrow_mut(), Rc::clone(&login.session));
        logins.insert(user, login);
        if logins.len() > self.logins_max {
            let oldest = logins.values().map(|login| login.verified).min();
            logins.retain(|_, login| Some(login.verified) != oldest);
        }
        session
    }
}

fn login_required() -> Problem {
    Problem::unauthorized("Log in with the name and the password of a Kafka user.")
}

/// Parses the header of basic authentication (RFC 7617), which allows no control characters.
fn basic_credentials(header: &str) -> Option<(String, Secret)> {
    let (_, encoded) = header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Basic"))?;
    let decoded = Secret::new(BASE64_STANDARD.decode(encoded.trim()).ok()?);
    let text = str::from_utf8(decoded.expose())
        .ok()
        .filter(|text| text.len() <= ACCOUNT_BYTES_MAX && !text.contains(char::is_control));
    let (user, password) = text?.split_once(':').filter(|(user, password)| !user.is_empty() && !password.is_empty())?;
    Some((user.to_owned(), Secret::new(password)))
}
