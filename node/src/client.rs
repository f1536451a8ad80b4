//! Runs the sans-IO Kafka client over TCP.
//!
//! The client steps on the caller's task, and each connection has a task of its own. The input queue is bounded, so a
//! slow caller applies backpressure to the broker instead of buffering its responses. Protocol logic belongs in the
//! sans-IO client, not here.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tidelog_core::client::{CallId, Client, Config, Effect, Failure, Input, Operation, Outcome};
use tidelog_core::kafka::batch::Compressor;
use tidelog_core::time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::clock::Clock;
use crate::host::TcpStream;
use crate::limits;
use crate::net::Pending;

/// The result of a client operation.
pub type OperationResult = Result<Outcome, Failure>;
#[doc(hidden)]
pub use OperationResult as Ending;

/// A client and its connections.
pub struct Driver {
    client: Client,
    clock: Clock,
    wake: Option<time::Instant>,
    connections: Connections,
    done: VecDeque<(CallId, OperationResult)>,
    last_call: u64,
}

/// The TCP connections of a sans-IO client.
pub(crate) struct Connections {
    conns: BTreeMap<u64, Conn>,
    inbox: mpsc::Receiver<Input>,
    outbox: mpsc::Sender<Input>,
}

impl Connections {
    pub(crate) fn new() -> Self {
        let (outbox, inbox) = mpsc::channel(limits::CLIENT_INPUTS_MAX);
        Self { conns: BTreeMap::new(), inbox, outbox }
    }

    /// Waits for the next event on any connection, forever if there are none. Cancel safe.
    pub(crate) async fn next(&mut self) -> Input {
        self.inbox.recv().await.expect("the channel stays open, because `outbox` is a sender")
    }

    /// Executes a network effect. The caller must handle `WakeAt` and `Completed` itself.
    pub(crate) fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { conn, host, port } => self.connect(conn, host, port),
            Effect::Transmit { conn, bytes } => self.transmit(conn, bytes),
            Effect::Disconnect { conn } => self.disconnect(conn),
            Effect::WakeAt(_) | Effect::Completed { .. } => unreachable!("the caller handles these effects"),
        }
    }

    fn connect(&mut self, conn: u64, host: String, port: u16) {
        self.conns.insert(conn, open(conn, host, port, self.outbox.clone()));
    }

    fn transmit(&mut self, conn: u64, bytes: Vec<Bytes>) {
        // If the connection's task has exited, `Input::Disconnected` is already queued.
        if let Some(writes) = self.conns.get(&conn).and_then(|conn| conn.writes.as_ref()) {
            let _ = writes.send(bytes);
        }
    }

    fn disconnect(&mut self, conn: u64) {
        self.conns.remove(&conn);
    }

    /// See [`Driver::finish`].
    async fn finish(mut self) {
        for conn in self.conns.values_mut() {
            conn.writes = None;
        }
        self.inbox.close();
        let drained = async {
            for conn in self.conns.values_mut() {
                let _ = (&mut conn.task).await;
            }
        };
        let _ = tokio::time::timeout(limits::CLIENT_DRAIN_TIMEOUT, drained).await;
    }
}

/// A connection, closed on drop. Clearing `writes` flushes the pending data and shuts down the write side.
struct Conn {
    writes: Option<mpsc::UnboundedSender<Vec<Bytes>>>,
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
        Self {
            client: Client::new(config),
            clock: Clock::start(),
            wake: None,
            connections: Connections::new(),
            done: VecDeque::new(),
            last_call: 0,
        }
    }

    /// See [`Client::set_compressor`].
    pub fn set_compressor(&mut self, compressor: Compressor) {
        self.client.set_compressor(compressor);
    }

    /// Starts an operation. [`Driver::next`] returns its result.
    pub fn call(&mut self, operation: Operation) -> CallId {
        self.last_call += 1;
        let call = CallId(self.last_call);
        self.step(Input::Call { call, operation });
        call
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

    /// Runs admin operations concurrently, and returns their results in order. Discards the results of any other
    /// pending operations.
    ///
    /// After `wait`, it keeps waiting only for requests that a broker is working on. The result of the others is `None`:
    /// their broker is unreachable, or their partition has no leader.
    pub(crate) async fn run_all(&mut self, operations: Vec<Operation>, wait: Duration) -> Vec<Option<OperationResult>> {
        let mut results = vec![None; operations.len()];
        let calls: Vec<_> = (self.last_call + 1..).map(CallId).zip(operations).collect();
        let mut pending: BTreeMap<CallId, usize> = calls.iter().map(|(call, _)| *call).zip(0..).collect();
        self.last_call += calls.len() as u64;
        self.step(Input::Calls(calls));
        let mut check = std::pin::pin!(tokio::time::sleep(wait));
        while !pending.is_empty() {
            tokio::select! {
                biased;
                (call, result) = self.next() => {
                    if let Some(index) = pending.remove(&call) {
                        results[index] = Some(result);
                    }
                }
                () = &mut check => {
                    let in_flight = self.client.admin_calls_in_flight();
                    pending.retain(|call, _| in_flight.contains(call));
                    check.set(tokio::time::sleep(limits::CLIENT_TOPIC_PAUSE));
                }
            }
        }
        results
    }

    /// How long an operation may take, including retries.
    pub(crate) fn timeout(&self) -> Duration {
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
    pub(crate) fn is_idle(&self) -> bool {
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
        self.connections.finish().await;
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
                Effect::Completed { call, result } => self.done.push_back((call, result)),
                net => self.connections.execute(net),
            }
        }
    }
}

/// Sleeps for `wait`, or forever if it is `None`.
pub(crate) async fn sleep(wait: Option<Duration>) {
    match wait {
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}

fn open(conn: u64, host: String, port: u16, inbox: mpsc::Sender<Input>) -> Conn {
    let (writes, pending) = mpsc::unbounded_channel();
    let task = tokio::spawn(async move {
        if let Ok(stream) = TcpStream::connect((host.as_str(), port)).await {
            let _ = stream.set_nodelay(true);
            run_connection(conn, stream, pending, &inbox).await;
        }
        let _ = inbox.send(Input::Disconnected { conn }).await;
    });
    Conn { writes: Some(writes), task }
}

/// Reads and writes a connection until either direction fails or the broker closes it.
async fn run_connection(
    conn: u64,
    stream: TcpStream,
    mut queue: mpsc::UnboundedReceiver<Vec<Bytes>>,
    inbox: &mpsc::Sender<Input>,
) {
    if inbox.send(Input::Connected { conn }).await.is_err() {
        return;
    }
    let (mut reader, mut writer) = stream.into_split();
    let reading = async {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(limits::READ_BYTES);
            match reader.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            let bytes = buffer.split().freeze();
            // `finish` closes the inbox. Data received after that is discarded.
            let _ = inbox.send(Input::Received { conn, bytes }).await;
        }
    };
    let writing = async {
        while let Some(slices) = queue.recv().await {
            let mut pending = Pending::default();
            pending.extend(slices);
            if writer.write_all_buf(&mut pending).await.is_err() {
                return;
            }
        }
        // Keep reading until the broker closes its side, which confirms that it read everything.
        if writer.shutdown().await.is_ok() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = reading => {}
        () = writing => {}
    }
}
