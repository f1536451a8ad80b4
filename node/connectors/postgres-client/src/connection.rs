//! A session with the server. It buffers at most one large message.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::message::frontend;

use crate::error::{Error, Result};
use crate::login::Login;
use crate::options::{Options, ServerType, SslMode};
use crate::reader::{Reader, data_row};
use crate::socket::{Socket, failure};

/// The tag and the length.
const HEADER_BYTES: usize = 5;
const READ_BYTES: usize = 128 * 1024;
/// The server cannot build a larger message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// The SQLSTATE with which the server reports that pg_hba.conf does not allow a connection.
const NOT_AUTHORIZED: &str = "28000";

/// The values of a row as text.
pub type Row = Vec<Option<String>>;

/// A message from the server.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// The message's type.
    pub tag: u8,
    /// What follows the length.
    pub body: &'a [u8],
}

/// A session with the server. Its errors name the server.
pub struct Connection {
    socket: Socket,
    address: String,
    timeout: Duration,
    /// The timeout that the socket has now.
    read_timeout: Duration,
    version: u32,
    /// `input[start..end]` has been received and not yet returned.
    input: Vec<u8>,
    start: usize,
    end: usize,
}

impl Connection {
    /// Connects to the first server of the requested type, and logs in.
    pub fn connect(options: &Options) -> Result<Self> {
        let wants_standby = matches!(options.server_type, ServerType::Standby | ServerType::PreferStandby);
        let is_strict = matches!(options.server_type, ServerType::Primary | ServerType::Standby);
        if options.other_servers.is_empty() && !is_strict {
            return Self::connect_to_one(options);
        }
        let mut fallback = None;
        let mut errors = Vec::new();
        for (host, port) in [(options.host.clone(), options.port)].into_iter().chain(options.other_servers.clone()) {
            let attempt = Self::connect_to_one(&Options { host, port, ..options.clone() });
            match attempt.and_then(|mut connection| Ok((connection.is_standby()?, connection))) {
                Ok((is_standby, connection)) if is_standby == wants_standby => return Ok(connection),
                Ok((is_standby, connection)) if is_strict => {
                    let role = if is_standby { "a standby" } else { "a primary" };
                    let message = format!("the server is {role}, which targetServerType rules out");
                    errors.push(Error::retriable(message).at(&connection.address));
                }
                Ok((_, connection)) => _ = fallback.get_or_insert(connection),
                Err(error) => errors.push(error),
            }
        }
        fallback.ok_or_else(|| Error::all(&errors))
    }

    fn is_standby(&mut self) -> Result<bool> {
        Ok(self.query("SELECT pg_is_in_recovery()")? == [[Some("t".to_owned())]])
    }

    fn connect_to_one(options: &Options) -> Result<Self> {
        let requests_tls = !matches!(options.ssl_mode, SslMode::Disable | SslMode::Allow);
        let has_choice = matches!(options.ssl_mode, SslMode::Allow | SslMode::Prefer);
        match Self::log_in(options, requests_tls) {
            Err(first) if has_choice && first.code() == Some(NOT_AUTHORIZED) => Self::log_in(options, !requests_tls)
                .map_err(|second| if second.code() == first.code() { first } else { second }),
            result => result,
        }
    }

    fn log_in(options: &Options, requests_tls: bool) -> Result<Self> {
        let (address, timeout) = (format!("{}:{}", options.host, options.port), options.connect_timeout);
        let socket = Socket::open(options, requests_tls).map_err(|error| error.at(&address))?;
        let mut this =
            Self { socket, address, timeout, read_timeout: timeout, version: 0, input: Vec::new(), start: 0, end: 0 };
        let (mut login, startup) = Login::start(options, this.socket.certificate_hash())?;
        this.send(&startup)?;
        loop {
            match this.receive()? {
                Message { tag: b'R', body } => {
                    let response = login.respond(body).map_err(|error| error.at(&this.address))?;
                    this.send(&response)?;
                }
                _ if !login.is_complete => return Err(Error::malformed().at(&this.address)),
                Message { tag: b'Z', .. } => break,
                _ => {}
            }
        }
        this.timeout = options.timeout;
        Ok(this)
    }

    /// Returns the server's major version.
    pub fn server_version(&self) -> u32 {
        self.version
    }

    /// Runs statements with the simple protocol, and returns all their rows.
    pub fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.send_query(sql)?;
        let mut rows = Vec::new();
        let text = |value: Option<&[u8]>| value.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        loop {
            match self.receive() {
                Ok(Message { tag: b'D', body }) => rows.push(data_row(body)?.into_iter().map(text).collect()),
                Ok(Message { tag: b'Z', .. }) => return Ok(rows),
                Ok(_) => {}
                Err(error) => {
                    if error.code().is_some() {
                        // After a fatal error the server closes the connection, and `error` has the cause.
                        let _ = self.finish();
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Sends a simple query. The caller receives the response.
    pub fn send_query(&mut self, sql: &str) -> Result<()> {
        let mut message = BytesMut::new();
        frontend::query(sql, &mut message).map_err(|error| Error::config(format!("invalid query: {error}")))?;
        self.send(&message)
    }

    /// Sends encoded messages.
    pub fn send(&mut self, messages: &[u8]) -> Result<()> {
        self.socket.write_all(messages).map_err(|error| failure(error).at(&self.address))
    }

    /// Returns the next message other than a notice, a notification or a parameter's value. An ErrorResponse is an
    /// error, after which [`Connection::finish`] makes the session usable again.
    pub fn receive(&mut self) -> Result<Message<'_>> {
        let Some(length) = self.next_length(self.timeout)? else { return Err(self.timed_out()) };
        let message = &self.input[self.start..self.start + length];
        self.start += length;
        match (message[0], &message[HEADER_BYTES..]) {
            (b'E', body) => Err(Error::response(body).at(&self.address)),
            (tag, body) => Ok(Message { tag, body }),
        }
    }

    /// Waits until `receive` would not block. Returns `false` if the server sends nothing for `timeout`.
    pub fn wait(&mut self, timeout: Duration) -> Result<bool> {
        Ok(self.next_length(timeout)?.is_some())
    }

    /// Returns the error for a server that has been silent for too long.
    pub fn timed_out(&self) -> Error {
        failure(ErrorKind::TimedOut.into()).at(&self.address)
    }

    /// Discards the messages up to the next ReadyForQuery.
    pub fn finish(&mut self) -> Result<()> {
        while self.receive()?.tag != b'Z' {}
        Ok(())
    }

    /// Reads until the input starts with a whole message for the caller, and returns its length.
    fn next_length(&mut self, timeout: Duration) -> Result<Option<usize>> {
        loop {
            let unread = &self.input[self.start..self.end];
            let length = match unread.first_chunk::<HEADER_BYTES>() {
                Some([_, length @ ..]) => (u32::from_be_bytes(*length) as usize).saturating_add(1),
                None => HEADER_BYTES,
            };
            if !(HEADER_BYTES..=MESSAGE_BYTES_MAX).contains(&length) {
                return Err(Error::malformed().at(&self.address));
            }
            match unread.get(..length) {
                Some(message @ [b'N' | b'A' | b'S', ..]) => {
                    if let Some(value) = message[HEADER_BYTES..].strip_prefix(b"server_version\0") {
                        let major: String = Reader(value).string()?.chars().take_while(char::is_ascii_digit).collect();
                        self.version = major.parse().unwrap_or(0);
                    }
                    self.start += length;
                }
                Some(_) => return Ok(Some(length)),
                None => match self.read(timeout) {
                    Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                        return Ok(None);
                    }
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    result => result.map_err(|error| failure(error).at(&self.address))?,
                },
            }
        }
    }

    fn read(&mut self, timeout: Duration) -> std::io::Result<()> {
        if self.start > 0 {
            self.input.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            self.input.truncate(self.end + READ_BYTES);
            self.input.shrink_to(4 * READ_BYTES);
        }
        self.input.resize(self.end + READ_BYTES, 0);
        if std::mem::replace(&mut self.read_timeout, timeout) != timeout {
            self.socket.tcp().set_read_timeout(Some(timeout))?;
        }
        let count = self.socket.read(&mut self.input[self.end..])?;
        self.end += count;
        if count == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }
}

impl Drop for Connection {
    /// Sends Terminate, without which the server logs an error.
    fn drop(&mut self) {
        let _ = self.socket.tcp().set_nonblocking(true).and_then(|()| self.socket.write_all(b"X\0\0\0\x04"));
    }
}
