//! Sends the proxy's requests to the schema registry, on other threads.

use std::sync::Arc;

use tidelog_proxy::Input;
use tidelog_registry_client::{LocalRegistry, RESPONSE_TIMEOUT, RegistryHttp, SettingsError};
use tidelog_schemas::client::Request;
use tokio::sync::{Semaphore, mpsc};

use super::config::RegistryConfig;
use crate::Login;

const DEFAULT_URL: &str = "http://localhost:8081";
const CONCURRENT_REQUESTS_MAX: usize = 8;

/// The details of the caller that are forwarded to the registry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forwarding {
    Nothing,
    Password,
    /// The registry is in this process, and also gets the caller's address.
    Everything,
}

pub(super) struct Registry {
    http: Arc<RegistryHttp>,
    forwarding: Forwarding,
    /// For GET requests, and for the others. Slow registrations thus do not delay the lookups of other callers.
    turns: [Arc<Semaphore>; 2],
}

impl Registry {
    pub(super) fn new(config: &RegistryConfig, local: Option<LocalRegistry>) -> Result<Self, SettingsError> {
        let is_local = config.url.is_none() && local.is_some();
        let http = match (config.url.as_deref(), local) {
            (None, Some(local)) => RegistryHttp::local(local, &config.properties)?,
            (url, _) => RegistryHttp::new(url.unwrap_or(DEFAULT_URL), &config.properties, RESPONSE_TIMEOUT)?,
        };
        let forwarding = match (is_local, config.inherits_login()) {
            (true, inherits) if inherits || !config.has_login() => Forwarding::Everything,
            (_, true) => Forwarding::Password,
            _ => Forwarding::Nothing,
        };
        Ok(Self {
            http: Arc::new(http),
            forwarding,
            turns: [(); 2].map(|()| Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX))),
        })
    }

    pub(super) fn forwards_logins(&self) -> bool {
        self.forwarding != Forwarding::Nothing
    }

    pub(super) fn send(&self, id: u64, request: Request, login: &Login, inputs: mpsc::UnboundedSender<Input>) {
        let mut headers = Vec::new();
        // Anonymous callers share a login number, so the password of one would also serve the others.
        if self.forwards_logins() && !login.is_anonymous {
            headers.extend(login.authorization.clone());
        }
        if self.forwarding == Forwarding::Everything {
            headers.extend(login.forwarding.clone());
        }
        let http = Arc::clone(&self.http);
        let turns = Arc::clone(&self.turns[usize::from(request.method() != "GET")]);
        tokio::spawn(async move {
            let _turn = turns.acquire().await;
            let result = tokio::task::spawn_blocking(move || http.send_with(&request, &headers)).await;
            let _ = inputs.send(Input::Registry(id, result.unwrap_or_else(|error| Err(error.to_string()))));
        });
    }
}
