//! Sends the requests of a task's converters to their schema registries.

use std::sync::{Arc, OnceLock};

use tidelog_connect::{RegistryEndpoint, TaskInput};
use tidelog_registry_client::{RESPONSE_TIMEOUT, RegistryHttp};
use tidelog_schemas::client::{Request, Response};
use tokio::sync::mpsc;

use crate::client::ClientProperties;

/// The connections to one registry. They are set up by the first request that succeeds in loading the TLS settings.
struct Connection {
    endpoint: Arc<RegistryEndpoint>,
    http: OnceLock<RegistryHttp>,
}

impl Connection {
    fn send(&self, request: &Request) -> Result<Response, String> {
        if let Some(http) = self.http.get() {
            return http.send(request);
        }
        let properties = ClientProperties::default().overlay(self.endpoint.properties());
        let http =
            RegistryHttp::new(self.endpoint.urls(), &properties, RESPONSE_TIMEOUT).map_err(|it| it.to_string())?;
        self.http.get_or_init(|| http).send(request)
    }
}

/// The registries of one task: at most one for keys and one for values.
pub(super) struct Registries {
    connections: Vec<Arc<Connection>>,
    task: mpsc::UnboundedSender<TaskInput>,
}

impl Registries {
    pub(super) fn new(task: mpsc::UnboundedSender<TaskInput>) -> Self {
        Self { connections: Vec::new(), task }
    }

    /// Sends a request on the blocking thread pool, and passes its result to the task.
    pub(super) fn send(&mut self, attempt: u32, id: u64, endpoint: Arc<RegistryEndpoint>, request: Request) {
        let known = self.connections.iter().find(|known| known.endpoint == endpoint).cloned();
        let connection = known.unwrap_or_else(|| {
            let connection = Arc::new(Connection { endpoint, http: OnceLock::new() });
            self.connections.push(Arc::clone(&connection));
            connection
        });
        let task = self.task.clone();
        tokio::spawn(async move {
            let sent = tokio::task::spawn_blocking(move || connection.send(&request)).await;
            let result = sent.unwrap_or_else(|error| Err(format!("the request was not completed: {error}")));
            // Fails only if the task has stopped.
            let _ = task.send(TaskInput::Registry { attempt, id, result });
        });
    }
}
