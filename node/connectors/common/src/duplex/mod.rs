//! A connection to a message broker, which sends at any time and expects keep-alives.
//!
//! A reader thread and a writer thread keep the connection alive while the worker does not call the task. The
//! connection never reconnects, because an acknowledgement is valid only on the connection that delivered its message.

mod inbox;
mod socket;

use std::io::{self, BufReader, Read};
use std::net::Shutdown;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tidelog_sdk::{Error, Result};

use self::inbox::Inbox;
pub use self::socket::Endpoint;
use self::socket::{Socket, classify};

/// The largest message that a source keeps. The rest of the plugin protocol's frame is for the key and the headers.
pub const MESSAGE_BYTES_MAX: usize = 15 << 20;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The bytes from a server.
pub struct Input<'a> {
    reader: &'a mut dyn Read,
    /// The size of the buffers that were returned, which counts against the limit of the inbox.
    kept: usize,
}

impl<'a> Input<'a> {
    /// Wraps a socket, or a slice in a test.
    pub fn new(reader: &'a mut dyn Read) -> Self {
        Self { reader, kept: 0 }
    }

    /// Reads a fixed number of bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes).map_err(|error| classify(&error))?;
        Ok(bytes)
    }

    /// Reads `length` bytes. The caller must have limited the length.
    pub fn bytes(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.reader.read_exact(&mut bytes).map_err(|error| classify(&error))?;
        self.kept += length;
        Ok(bytes)
    }

    /// Discards `length` bytes.
    pub fn skip(&mut self, length: usize) -> Result<()> {
        match io::copy(&mut (&mut self.reader).take(length as u64), &mut io::sink()) {
            Ok(skipped) if skipped == length as u64 => Ok(()),
            Ok(_) => Err(classify(&io::ErrorKind::UnexpectedEof.into())),
            Err(error) => Err(classify(&error)),
        }
    }
}

enum Command {
    Write(Vec<u8>),
    Notify(Sender<()>),
    KeepAlive(&'static [u8], Duration),
}

/// A connection that receives events of type `E`. Its errors name the server.
pub struct Duplex<E> {
    server: String,
    socket: Arc<Socket>,
    inbox: Arc<Inbox<E>>,
    commands: Sender<Command>,
}

impl<E: Send + 'static> Duplex<E> {
    /// Connects to a server, which errors call `product`. `decode` reads one event.
    pub fn connect(
        product: &str,
        endpoint: &Endpoint,
        timeout: Duration,
        decode: impl Fn(&mut Input<'_>) -> Result<E> + Send + 'static,
    ) -> Result<Self> {
        let server = format!("{product} at {endpoint}");
        let socket = Arc::new(Socket::connect(endpoint, timeout).map_err(|error| error.context(&server))?);
        let (inbox, (commands, queued)) = (Arc::new(Inbox::new()), mpsc::channel());
        let duplex = Self { server, socket: Arc::clone(&socket), inbox: Arc::clone(&inbox), commands };
        thread::Builder::new().name("reader".into()).spawn(move || {
            let Err(error) = read_events(&socket, &inbox, decode);
            inbox.end(error);
            let _ = socket.tcp.shutdown(Shutdown::Both);
            tidelog_sdk::wake();
        })?;
        let socket = Arc::clone(&duplex.socket);
        // After a failed write, the reader fails too, and it may first receive the server's reason.
        thread::Builder::new().name("writer".into()).spawn(move || write_commands(&socket, &queued))?;
        Ok(duplex)
    }

    /// Returns the product and the address, for messages.
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Sets how long the server may send nothing.
    pub fn set_read_timeout(&self, timeout: Duration) {
        *lock(&self.socket.read_timeout) = timeout;
    }

    /// Sends `ping` twice per interval, and fails the connection if the server sends nothing for two intervals.
    pub fn keep_alive(&self, ping: &'static [u8], interval: Duration) {
        self.set_read_timeout(interval * 2);
        let _ = self.commands.send(Command::KeepAlive(ping, interval / 2));
    }

    /// Queues bytes without waiting. The caller bounds the queue by waiting for the server's responses, and learns of a
    /// failure from [`Duplex::receive`].
    pub fn send(&self, bytes: impl Into<Vec<u8>>) {
        let _ = self.commands.send(Command::Write(bytes.into()));
    }

    /// Returns the time since `start` or since a large write has last advanced, whichever is later. The server cannot
    /// respond to what it has not received yet.
    pub fn stalled_for(&self, start: Instant) -> Duration {
        self.socket.stalled_for(start)
    }

    /// Calls `wait` with the time that is left, until it has a result or the connection has stalled for `timeout`.
    fn wait_for<T>(&self, timeout: Duration, wait: impl Fn(Duration) -> Result<Option<T>>) -> Result<Option<T>> {
        let start = Instant::now();
        loop {
            let result = wait(timeout.saturating_sub(self.stalled_for(start)))?;
            if result.is_some() || self.stalled_for(start) >= timeout {
                return Ok(result);
            }
            crate::status::restart_call_timeout();
        }
    }

    /// Waits until the operating system has taken all queued bytes, and fails if that stalls for the timeout.
    pub fn wait_until_written(&self, timeout: Duration) -> Result<()> {
        let (notify, written) = mpsc::channel();
        let _ = self.commands.send(Command::Notify(notify));
        let result = self.wait_for(timeout, |left| match written.recv_timeout(left) {
            Err(RecvTimeoutError::Disconnected) => Err(self.outage("the connection was lost")),
            result => Ok(result.ok()),
        })?;
        result.ok_or_else(|| self.outage(format_args!("a write has stalled for {timeout:?}")))
    }

    /// Returns the next event, or `None` after the timeout. Fails if the connection has ended and no event is left.
    pub fn receive(&self, timeout: Duration) -> Result<Option<E>> {
        self.inbox.pop(timeout).map_err(|error| error.context(&self.server))
    }

    /// Returns the next event, and fails if the connection stalls for the timeout.
    pub fn response(&self, timeout: Duration) -> Result<E> {
        let event = self.wait_for(timeout, |left| self.receive(left))?;
        event.ok_or_else(|| self.outage(format_args!("no response within {timeout:?}")))
    }

    /// Returns a retriable error that names the server.
    pub fn outage(&self, cause: impl std::fmt::Display) -> Error {
        Error::retriable(cause).context(&self.server)
    }

    /// Sends a request, and briefly discards events until the connection ends or `is_response` holds. Closing a socket
    /// with unread input resets it, which would lose the last acknowledgements.
    pub fn finish(&self, request: impl Into<Vec<u8>>, is_response: impl Fn(&E) -> bool) {
        self.send(request);
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while let Some(remaining) = deadline.checked_duration_since(Instant::now())
            && self.receive(remaining).is_ok_and(|event| event.is_some_and(|event| !is_response(&event)))
        {}
    }
}

impl<E> Drop for Duplex<E> {
    fn drop(&mut self) {
        self.inbox.end(Error::retriable("the connection was closed"));
        let _ = self.socket.tcp.shutdown(Shutdown::Both);
    }
}

/// Tries the servers in order, and returns the first connection. If all fail, the error has every cause, and is
/// retriable if any of them is.
pub fn connect_to_any<T>(endpoints: &[Endpoint], connect: impl Fn(&Endpoint) -> Result<T>) -> Result<T> {
    let mut errors = Vec::new();
    for endpoint in endpoints {
        // This also restarts the call timeout for each server.
        tidelog_sdk::progress(format!("connecting to {endpoint}"));
        let result = connect(endpoint);
        crate::status::restart_call_timeout();
        match result {
            Ok(connection) => return Ok(connection),
            Err(error) => errors.push(error),
        }
    }
    let causes = errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ");
    let is_outage = errors.iter().any(|error| error.class() == tidelog_sdk::ErrorClass::Retriable);
    Err(if is_outage { Error::retriable(causes) } else { Error::config(causes) })
}

/// Shows why a sink must publish some messages again, and waits for longer with each `attempt`.
pub fn wait_before_retry(reason: &str, attempt: u32) {
    if attempt == 0 {
        tidelog_sdk::warn(reason);
    }
    tidelog_sdk::progress(reason);
    thread::sleep(Duration::from_millis(100 << attempt.min(5)));
}

fn read_events<E>(
    socket: &Socket,
    inbox: &Inbox<E>,
    decode: impl Fn(&mut Input<'_>) -> Result<E>,
) -> Result<std::convert::Infallible> {
    let mut reader = BufReader::with_capacity(64 * 1024, socket);
    loop {
        let mut input = Input::new(&mut reader);
        if inbox.push(decode(&mut input)?, input.kept)? {
            tidelog_sdk::wake();
        }
    }
}

/// Pings at a fixed rate, also between other writes, because those may get no response.
fn write_commands(socket: &Socket, commands: &Receiver<Command>) -> io::Result<()> {
    let (mut ping, mut interval, mut pinged): (&[u8], _, _) = (&[], Duration::MAX, Instant::now());
    loop {
        match commands.recv_timeout(interval.saturating_sub(pinged.elapsed())) {
            Ok(Command::Write(bytes)) => socket.write_all(&bytes)?,
            Ok(Command::KeepAlive(bytes, every)) => (ping, interval) = (bytes, every),
            Ok(Command::Notify(written)) => written.send(()).unwrap_or_default(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        if pinged.elapsed() >= interval {
            socket.write_all(ping)?;
            pinged = Instant::now();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
