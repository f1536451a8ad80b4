//! The Kafka clients and the history of each caller. Everything that the console caches belongs to one session.

use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::time::Instant;

use tidelog_server::local::broker::LocalBroker;
use tidelog_service::caller::{self, Access, Identity, LoginError};
use tokio::task::spawn_local;

use super::activity;
use super::history::{History, ListRates};
use super::kafka::{Pool, client_config};
use super::problem::Problem;
use super::target::Target;

/// The clients of a session with the shared identity, which may serve many users. A user's session has one.
const SHARED_CLIENTS: usize = 4;

pub(super) struct Session {
    /// The Kafka user who has logged in, or `None` for the shared identity.
    pub(super) user: Option<String>,
    pub(super) clients: Pool,
    pub(super) history: History,
    pub(super) list_rates: ListRates,
}

pub(super) struct Sessions {
    all: caller::Sessions<Rc<Session>>,
    broker: Rc<LocalBroker>,
    bootstrap: Vec<(String, u16)>,
    clients_per_session: usize,
}

impl Session {
    /// Creates a session, and samples its history until it is dropped.
    fn start(user: Option<String>, clients: Pool) -> Rc<Self> {
        let session = Rc::new(Self { user, clients, history: History::default(), list_rates: ListRates::default() });
        spawn_local(Self::sample(Rc::downgrade(&session)));
        session
    }

    async fn sample(weak: Weak<Self>) {
        while let Some(session) = weak.upgrade() {
            let pause = activity::sample_watched(&session.clients, &session.history).await;
            session.list_rates.expire(Instant::now());
            drop(session);
            tokio::time::sleep(pause).await;
        }
    }
}

impl Sessions {
    pub(super) fn new(broker: LocalBroker, access: Access, target: Target, clients_max: usize) -> Self {
        let Target { bootstrap, identity } = target;
        let clients_per_session = if matches!(identity, Identity::Shared(_)) { SHARED_CLIENTS } else { 1 };
        let all = caller::Sessions::new(access, identity, client_config(&bootstrap), clients_max / clients_per_session);
        Self { all, broker: Rc::new(broker), bootstrap, clients_per_session }
    }

    /// Returns the session for a request with this address and `Authorization` header.
    pub(super) async fn find(&self, address: IpAddr, authorization: Option<&str>) -> Result<Rc<Session>, Problem> {
        self.all.retain(|session| session.user.is_none() || !session.clients.was_rejected());
        let open = |user, security| {
            let clients =
                Pool::new(Rc::clone(&self.broker), self.bootstrap.clone(), security, self.clients_per_session);
            Session::start(user, clients)
        };
        self.all.find(address, authorization.map(str::as_bytes), open).await.map_err(|error| match error {
            LoginError::Unauthorized => Problem::unauthorized(error.to_string()),
            LoginError::NotOpen => Problem::unavailable(error.to_string()),
            LoginError::Failed(failure) => failure.into(),
        })
    }

    pub(super) async fn expire_forever(&self) {
        self.all.expire_forever().await;
    }
}
