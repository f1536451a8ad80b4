//! A node process with three listeners, and a client that speaks TLS and SASL.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use tidelog_core::kafka::messages::{
    AlterUserScramCredentialsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    ScramCredentialUpsertion,
};
use tidelog_core::kafka::{RequestBody, RequestHeader, ResponseBody, decode_response, encode_request};
use tidelog_core::sasl::{ClientExchange, Credentials, salt_password};
use tidelog_core::security::{ScramMechanism, Secret};

use crate::common::Scratch;

pub(super) const PASSWORD: &str = "marked-password";
pub(super) const AUTHENTICATION_FAILED: i16 = 58;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the command for a node with the bootstrap user `admin`. `settings` override the defaults, and an empty
/// value removes one.
pub(super) fn command(scratch: &Scratch, settings: &str) -> Command {
    let tidelog = || Command::new(env!("CARGO_BIN_EXE_tidelog"));
    if !scratch.join("ca.crt").exists() {
        assert!(tidelog().args(["cert", "node", "--dir"]).arg(scratch.path()).output().unwrap().status.success());
    }
    let defaults = "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0
        sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
        ssl.keystore.location=node.pem
        connection.failed.authentication.delay.ms=0
        tidelog.authentication.timeout.ms=600000
        tidelog.audit.file=audit.log
        tidelog.bootstrap.user=admin
        tidelog.bootstrap.password.file=password";
    let lines = defaults.lines().chain(settings.lines()).filter_map(|line| line.trim().split_once('='));
    let lines = lines.collect::<BTreeMap<_, _>>().into_iter().filter(|(_, value)| !value.is_empty());
    let text: String = lines.flat_map(|(key, value)| [key, "=", value, "\n"]).collect();
    fs::write(scratch.join("server.properties"), text).unwrap();
    fs::write(scratch.join("password"), format!("{PASSWORD}\n")).unwrap();
    let mut command = tidelog();
    command.current_dir(scratch.path()).args(["node", "--data-dir", "data", "--config-file", "server.properties"]);
    command.args(["--log-format", "json", "--admin-listen", "127.0.0.1:0"]);
    command
}

pub(super) struct Node {
    process: Child,
    lines: Receiver<String>,
    log: Vec<String>,
    addresses: BTreeMap<String, SocketAddr>,
}

impl Node {
    pub(super) fn start(scratch: &Scratch, settings: &str) -> Self {
        Self::spawn(&mut command(scratch, settings), 3)
    }

    /// Waits until this many listeners are open and the broker is ready.
    pub(super) fn spawn(command: &mut Command, listeners: usize) -> Self {
        let (output, writer) = std::io::pipe().unwrap();
        let process = command.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap();
        // The command holds the pipe open otherwise.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        let mut node = Self { process, lines, log: Vec::new(), addresses: BTreeMap::new() };
        for _ in 0..listeners {
            let record: Value = serde_json::from_str(&node.next_line("accepting client connections")).unwrap();
            let name = record["listener"].as_str().unwrap_or("PLAINTEXT");
            node.addresses.insert(name.to_owned(), record["address"].as_str().unwrap().parse().unwrap());
        }
        node.expect_log("listens on");
        node
    }

    fn next_line(&mut self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT).unwrap_or_else(|_| panic!("no {text:?} in {:#?}", self.log));
            self.log.push(line.clone());
            if line.contains(text) {
                return line;
            }
        }
    }

    pub(super) fn expect_log(&mut self, text: &str) {
        if !self.log.iter().any(|line| line.contains(text)) {
            self.next_line(text);
        }
    }

    pub(super) fn port(&self, listener: &str) -> u16 {
        self.addresses[listener].port()
    }

    pub(super) fn connect(&self, listener: &str) -> Connection {
        let stream = TcpStream::connect(self.addresses[listener]).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Connection(Box::new(stream))
    }

    /// Stops the node gracefully, and returns its log.
    pub(super) fn stop(mut self) -> String {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        self.log.extend(self.lines.iter());
        let log = self.log.join("\n");
        assert!(self.process.wait().unwrap().success() && !log.contains("panicked"), "{log}");
        log
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(super) struct Connection(Box<dyn Stream>);

impl Connection {
    pub(super) fn tls(self, scratch: &Scratch) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(scratch.join("ca.crt")).unwrap()).unwrap();
        #[allow(deprecated, reason = "the node uses this provider too")]
        let builder = rustls::ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config =
            builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth();
        let client = rustls::ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
        Self(Box::new(rustls::StreamOwned::new(client, self.0)))
    }

    /// A failed write shows at the next read.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes).and_then(|()| self.0.flush());
    }

    pub(super) fn send(&mut self, api_version: i16, body: impl Into<RequestBody>) -> RequestHeader {
        let body = body.into();
        let api_key = body.api_key();
        let header = RequestHeader { api_key, api_version, correlation_id: api_key.code().into(), client_id: None };
        self.write(&encode_request(&header, &body).concat());
        header
    }

    /// Returns `None` if the node has closed the connection.
    pub(super) fn receive(&mut self, request: &RequestHeader) -> Option<ResponseBody> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).inspect_err(assert_closed).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        let response = decode_response(frame.into(), request.api_key, request.api_version).unwrap();
        assert_eq!(response.correlation_id, request.correlation_id);
        Some(response.body)
    }

    pub(super) fn call(&mut self, api_version: i16, body: impl Into<RequestBody>) -> Option<ResponseBody> {
        let header = self.send(api_version, body);
        self.receive(&header)
    }

    pub(super) fn is_served(&mut self) -> bool {
        self.call(1, MetadataRequest::default()).is_some()
    }

    /// Waits until the node closes the connection.
    pub(super) fn expect_end(&mut self) {
        let _ = self.0.read_to_end(&mut Vec::new()).inspect_err(assert_closed);
    }

    /// Returns the session's lifetime, or the error code.
    pub(super) fn log_in(&mut self, credentials: &Credentials) -> Result<i64, i16> {
        match self.call(1, handshake(credentials)) {
            Some(ResponseBody::SaslHandshake(response)) if response.error_code != 0 => Err(response.error_code),
            _ => self.exchange(credentials),
        }
    }

    /// The part of a login after the handshake.
    pub(super) fn exchange(&mut self, credentials: &Credentials) -> Result<i64, i16> {
        let (mut exchange, mut message) = ClientExchange::start(credentials, b"nonce");
        loop {
            let mut request = SaslAuthenticateRequest::default();
            request.auth_bytes = message;
            let Some(ResponseBody::SaslAuthenticate(response)) = self.call(2, request) else { panic!("no response") };
            if response.error_code != 0 {
                return Err(response.error_code);
            }
            match exchange.receive(response.auth_bytes.expose()).unwrap() {
                Some(next) => message = next,
                None => return Ok(response.session_lifetime_ms),
            }
        }
    }

    /// Stores a user with [`PASSWORD`], and returns the salted password.
    pub(super) fn create_user(&mut self, name: &str) -> Secret {
        let salted = salt_password(ScramMechanism::Sha512, &Secret::new(PASSWORD), b"salt", 4096);
        let mut user = ScramCredentialUpsertion::default();
        (user.name, user.mechanism, user.iterations) = (name.to_owned(), ScramMechanism::Sha512.code(), 4096);
        (user.salt, user.salted_password) = ("salt".into(), salted.clone());
        let mut request = AlterUserScramCredentialsRequest::default();
        request.upsertions.push(user);
        let Some(ResponseBody::AlterUserScramCredentials(response)) = self.call(0, request) else { panic!() };
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
        salted
    }
}

fn assert_closed(error: &std::io::Error) {
    assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock, "the node neither responded nor closed the connection");
}

pub(super) fn handshake(credentials: &Credentials) -> SaslHandshakeRequest {
    let mut request = SaslHandshakeRequest::default();
    request.mechanism = credentials.mechanism().name().to_owned();
    request
}

pub(super) fn plain(user: &str, password: &str) -> Credentials {
    Credentials::Plain { user: user.to_owned(), password: Secret::new(password) }
}

pub(super) fn scram(user: &str, password: &str) -> Credentials {
    Credentials::Scram { mechanism: ScramMechanism::Sha512, user: user.to_owned(), password: Secret::new(password) }
}

pub(super) fn bearer(token: &str) -> Credentials {
    Credentials::OAuthBearer { token: Secret::new(token), extensions: BTreeMap::new() }
}

/// Polls until `condition` holds.
pub(super) fn eventually(mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}
