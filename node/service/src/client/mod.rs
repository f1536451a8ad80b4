//! Runs the sans-IO Kafka client over TCP or TLS.
//!
//! The client steps on the caller's task, and each connection has a task of its own. The input queue is bounded, so a
//! slow caller applies backpressure to the broker instead of buffering its responses. Protocol logic belongs in the
//! sans-IO client, not here.

mod application;
mod connection;
#[cfg(not(madsim))]
mod credentials;
#[cfg(not(madsim))]
mod oauth;
#[cfg(not(madsim))]
mod probe;
#[cfg(not(madsim))]
mod properties;
#[cfg_attr(madsim, path = "../simulated/client_security.rs")]
mod security;
pub mod unreachable;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidelog_client::call::{Call, Output};
use tidelog_client::{CallId, Client, Config, Effect, Failure, Input, Operation, Outcome};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Compressor;
use tidelog_protocol::time;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use crate::clock::Clock;
use crate::limits;
use connection::Connection;
pub use security::Security;
use unreachable::UnreachableAddresses;
#[cfg(not(madsim))]
pub use {
    credentials::password_credentials,
    properties::{ClientProperties, Protocol, bootstrap_address},
};

/// The result of a client operation.
pub type OperationResult = Result<Outcome, Failure>;

/// A client and its connections. Applications use it through [`Kafka`](tidelog_client::Kafka).
pub struct Driver {
    client: Client,
    clock: Clock,
    wake: Option<time::Instant>,
    connections: Connections,
    done: VecDeque<(CallId, OperationResult)>,
    last_call: u64,
}

/// The TCP connections of a sans-IO client.
pub struct Connections {
    /// Returns the settings for a connection id.
    security: Box<dyn Fn(u64) -> Security + Send + Sync>,
    conns: BTreeMap<u64, Conn>,
    inbox: mpsc::Receiver<Input>,
    outbox: mpsc::Sender<Input>,
    unreachable: UnreachableAddresses,
}

impl Connections {
    pub fn new(security: impl Fn(u64) -> Security + Send + Sync + 'static) -> Self {
        let (outbox, inbox) = mpsc::channel(limits::CLIENT_INPUTS_MAX);
        Self {
            security: Box::new(security),
            conns: BTreeMap::new(),
            inbox,
            outbox,
            unreachable: UnreachableAddresses::default(),
        }
    }

    /// Waits for the next event on any connection, forever if there are none. Cancel safe.
    pub async fn next(&mut self) -> Input {
        self.inbox.recv().await.expect("the channel stays open, because `outbox` is a sender")
    }

    /// Executes a network effect. The caller must handle `WakeAt` and `Completed` itself.
    pub fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { conn, host, port } => self.connect_as((self.security)(conn), conn, host, port),
            Effect::Transmit { conn, bytes } => self.transmit(conn, bytes),
            Effect::Disconnect { conn } => self.disconnect(conn),
            Effect::RenewLogin { conn } => self.conns.get(&conn).into_iter().for_each(|it| it.renew.notify_one()),
            Effect::WakeAt(_) | Effect::Completed { .. } => unreachable!("the caller handles these effects"),
        }
    }

    /// Returns the number of connections that are open or being opened.
    pub fn count(&self) -> usize {
        self.conns.values().filter(|it| !it.task.is_finished()).count()
    }

    /// Executes [`Effect::Connect`] with these settings.
    pub fn connect_as(&mut self, security: Security, conn: u64, host: String, port: u16) {
        let ((writes, requests), (counter, written)) = (mpsc::unbounded_channel(), watch::channel(0));
        let attempt = self.unreachable.attempt(&host, port);
        let mut connection =
            Connection { conn, host, port, attempt, requests, written: counter, inbox: self.outbox.clone() };
        let renew = Arc::new(Notify::new());
        let renewals = Arc::clone(&renew);
        let task = tokio::spawn(async move {
            let rejection = security.run(&mut connection, &renewals).await;
            match rejection {
                // The client reports a rejection itself.
                Some(_) => connection.attempt.succeed(),
                None => connection.attempt.fail("the connection was closed without a response"),
            }
            let closed = rejection.map_or(Input::Disconnected { conn }, |message| Input::Rejected { conn, message });
            let _ = connection.inbox.send(closed).await;
        });
        self.conns.retain(|_, it| !it.task.is_finished());
        self.conns.insert(conn, Conn { writes: Some(writes), queued: 0, written, renew, task });
    }

    fn transmit(&mut self, conn: u64, bytes: Vec<Bytes>) {
        // If the connection's task has exited, `Input::Disconnected` is already queued.
        if let Some(Conn { writes: Some(writes), queued, .. }) = self.conns.get_mut(&conn) {
            *queued += 1;
            let _ = writes.send(bytes);
        }
    }

    fn disconnect(&mut self, conn: u64) {
        self.conns.remove(&conn);
    }

    /// See [`Driver::drain`].
    async fn drain(mut self, write_timeout: Duration) -> bool {
        for conn in self.conns.values_mut() {
            conn.writes = None;
        }
        self.inbox.close();
        // A broker that enforces a quota reads slowly, so keep waiting while it reads at all.
        for Conn { queued, written, .. } in self.conns.values_mut() {
            while *written.borrow_and_update() < *queued
                && matches!(tokio::time::timeout(write_timeout, written.changed()).await, Ok(Ok(())))
            {}
        }
        let drained = async {
            for conn in self.conns.values_mut() {
                let _ = (&mut conn.task).await;
            }
        };
        tokio::time::timeout(write_timeout.max(limits::CLIENT_DRAIN_TIMEOUT), drained).await.is_ok()
    }
}

/// A connection, closed on drop. Clearing `writes` flushes the pending data and shuts down the write side.
struct Conn {
    writes: Option<mpsc::UnboundedSender<Vec<Bytes>>>,
    /// The number of requests that were passed to the task, and of those that it has written.
    queued: u64,
    written: watch::Receiver<u64>,
    renew: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Drop for Conn {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Driver {
    /// Creates a client that connects on demand. It must be created and used inside a tokio runtime.
    pub fn new(config: Config) -> Self {
        Self::with_security(config, Security::default())
    }

    pub fn with_security(config: Config, security: Security) -> Self {
        let mut connections = Connections::new(move |_| security.clone());
        connections.unreachable = UnreachableAddresses::new(&config.bootstrap);
        Self {
            client: Client::new(config),
            clock: Clock::start(),
            wake: None,
            connections,
            done: VecDeque::new(),
            last_call: 0,
        }
    }

    /// Returns a client with the same login, whose only bootstrap server is `server`.
    pub fn with_server(&self, server: (String, u16)) -> Self {
        let config = Config { bootstrap: vec![server], ..self.client.config().clone() };
        Self::with_security(config, (self.connections.security)(0))
    }

    /// See [`Client::set_compressor`].
    pub fn set_compressor(&mut self, compressor: Compressor) {
        self.client.set_compressor(compressor);
    }

    /// The sans-IO client, for its state and settings. Only the driver may step it.
    pub fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// The bootstrap servers.
    pub fn bootstrap(&self) -> &[(String, u16)] {
        &self.client.config().bootstrap
    }

    /// The addresses from which the client gets no response.
    pub fn unreachable(&self) -> &UnreachableAddresses {
        &self.connections.unreachable
    }

    /// Starts an operation. [`Driver::next`] returns its result.
    pub fn call(&mut self, operation: Operation) -> CallId {
        self.last_call += 1;
        let call = CallId(self.last_call);
        self.step(Input::Call { call, operation });
        call
    }

    /// Starts operations in one step, and returns the position of each call among them.
    fn start_all(&mut self, operations: Vec<Operation>) -> BTreeMap<CallId, usize> {
        let calls: Vec<_> = (self.last_call + 1..).map(CallId).zip(operations).collect();
        let positions = calls.iter().map(|(call, _)| *call).zip(0..).collect();
        self.last_call += calls.len() as u64;
        self.step(Input::Calls(calls));
        positions
    }

    /// Runs a typed call to completion. Discards the results of any other pending operations.
    pub async fn request<T: Output>(&mut self, call: Call<T>) -> Result<T, Failure> {
        T::from_result(self.run(call.into_operation()).await)
    }

    /// Runs an operation to completion. Discards the results of any other pending operations.
    pub async fn run(&mut self, operation: Operation) -> OperationResult {
        let call = self.call(operation);
        loop {
            let (completed, result) = self.next().await;
            if completed == call {
                return result;
            }
        }
    }

    /// Runs admin calls concurrently, and returns their results in order. Discards the results of any other
    /// pending operations.
    ///
    /// After `wait`, it keeps waiting only for requests that a broker is working on. The result of the others is `None`:
    /// their broker is unreachable, or their partition has no leader.
    #[cfg(not(madsim))]
    pub async fn request_all<T: Output>(
        &mut self,
        calls: impl IntoIterator<Item = Call<T>>,
        wait: Duration,
    ) -> Vec<Option<Result<T, Failure>>> {
        let results = self.run_all(calls.into_iter().map(Call::into_operation).collect(), wait).await;
        results.into_iter().map(|result| result.map(T::from_result)).collect()
    }

    #[cfg(not(madsim))]
    async fn run_all(&mut self, operations: Vec<Operation>, wait: Duration) -> Vec<Option<OperationResult>> {
        let mut results = vec![None; operations.len()];
        let mut pending = self.start_all(operations);
        let mut check = std::pin::pin!(tokio::time::sleep(wait));
        let mut give_up_at = tokio::time::Instant::now();
        while !pending.is_empty() {
            tokio::select! {
                biased;
                (call, result) = self.next() => {
                    if let Some(index) = pending.remove(&call) {
                        results[index] = Some(result);
                    }
                }
                () = &mut check => {
                    // A throttled connection may have to log in again before it can send.
                    let now = tokio::time::Instant::now();
                    if self.client.is_throttled() {
                        give_up_at = now + wait;
                    }
                    let in_flight = self.client.admin_calls_in_flight();
                    pending.retain(|call, _| in_flight.contains(call) || now < give_up_at);
                    check.set(tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE));
                }
            }
        }
        results
    }

    /// How long an operation may take, including retries.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.client.config().delivery_timeout.as_millis())
    }

    /// Waits for the next operation to complete, forever if none is pending. Cancel safe.
    pub async fn next(&mut self) -> (CallId, OperationResult) {
        loop {
            if let Some(done) = self.done.pop_front() {
                return done;
            }
            let wait = self.wake.map(|at| self.clock.until(at));
            let input = tokio::select! {
                biased;
                input = self.connections.next() => input,
                () = sleep(wait) => Input::Wake,
            };
            self.step(input);
        }
    }

    /// Whether every operation has completed.
    #[cfg(not(madsim))]
    pub fn is_idle(&self) -> bool {
        self.client.open_calls() == 0
    }

    /// Whether [`Driver::next`] has a result ready.
    pub fn has_ended(&self) -> bool {
        !self.done.is_empty()
    }

    /// Flushes the connections and waits, with a timeout, for the brokers to close them.
    ///
    /// Call this after requests that have no response (`acks=0`), which may otherwise be lost on exit.
    pub async fn finish(self) {
        self.drain().await;
    }

    /// Like [`Driver::finish`]. Returns false if a broker has not read all requests within the timeout.
    pub async fn drain(self) -> bool {
        let timeout = self.timeout();
        self.connections.drain(timeout).await
    }

    fn step(&mut self, input: Input) {
        let now = self.clock.now();
        if self.wake.is_some_and(|at| at <= now.mono) {
            self.wake = None;
        }
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::WakeAt(at) => self.wake = Some(at),
                Effect::Completed { call, result } => {
                    self.done.push_back((call, result.map_err(|failure| self.with_unreachable(failure))));
                }
                net => self.connections.execute(net),
            }
        }
    }

    /// Adds the unreachable addresses to a failure that they can cause.
    fn with_unreachable(&self, mut failure: Failure) -> Failure {
        use ErrorCode::{
            CoordinatorNotAvailable, NetworkException, NotCoordinator, NotLeaderOrFollower, RequestTimedOut,
        };
        if let Failure::Unknown { why: message }
        | Failure::Definite {
            error: RequestTimedOut | NetworkException | NotLeaderOrFollower | CoordinatorNotAvailable | NotCoordinator,
            message,
        } = &mut failure
            && let Some(explanation) = self.unreachable().explain()
        {
            *message = format!("{}; {explanation}", message.trim_end_matches('.'));
        }
        failure
    }
}

/// Sleeps for `wait`, or forever if it is `None`.
pub async fn sleep(wait: Option<Duration>) {
    match wait {
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}
