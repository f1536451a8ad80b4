//! A node process with three listeners, and a client that speaks TLS and SASL.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use tidelog_protocol::kafka::messages::{
    AlterUserScramCredentialsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    ScramCredentialUpsertion,
};
use tidelog_protocol::kafka::{RequestBody, RequestHeader, ResponseBody};
use tidelog_protocol::security::{ScramMechanism, Secret};
use tidelog_sasl::{ClientExchange, Credentials, salt_password};
use tidelog_testkit::kafka::Client;
use tidelog_testkit::{Command, Process, Scratch, connect, eventually};

use crate::common::{await_address, tidelog};

pub(super) const PASSWORD: &str = "marked-password";
pub(super) const AUTHENTICATION_FAILED: i16 = 58;

/// Returns the command for a node with the bootstrap user `admin`. `settings` override the defaults, and an empty
/// value removes one.
pub(super) fn command(scratch: &Scratch, settings: &str) -> Command {
    if !scratch.join("ca.crt").exists() {
        assert!(tidelog().args(["cert", "node", "--dir"]).arg(scratch.path()).output().status.success());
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
    process: Process,
    addresses: BTreeMap<String, SocketAddr>,
}

impl Node {
    pub(super) fn start(scratch: &Scratch, settings: &str) -> Self {
        Self::spawn(&mut command(scratch, settings), 3)
    }

    /// Waits until this many listeners are open and the broker is ready.
    pub(super) fn spawn(command: &mut Command, listeners: usize) -> Self {
        let mut process = command.spawn();
        await_address(&mut process);
        let addresses = eventually(|| {
            let log = process.stderr();
            let records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let opened = records.filter(|record| record["message"] == "accepting client connections");
            let listener = |record: Value| {
                let name = record["listener"].as_str().unwrap_or("PLAINTEXT");
                (name.to_owned(), record["address"].as_str().unwrap().parse().unwrap())
            };
            let addresses: BTreeMap<_, _> = opened.map(listener).collect();
            if addresses.len() == listeners { Ok(addresses) } else { Err(log) }
        });
        Self { process, addresses }
    }

    pub(super) fn expect_log(&mut self, text: &str) {
        self.process.await_stderr(text);
    }

    pub(super) fn port(&self, listener: &str) -> u16 {
        self.addresses[listener].port()
    }

    pub(super) fn connect(&self, listener: &str) -> Connection {
        Connection(Client::new(Box::new(connect(self.addresses[listener]).unwrap())))
    }

    /// Stops the node gracefully, and returns its log.
    pub(super) fn stop(mut self) -> String {
        self.process.stop();
        let log = self.process.stdout() + &self.process.stderr();
        assert!(!log.contains("panicked"), "{log}");
        log
    }
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(super) struct Connection(Client<Box<dyn Stream>>);

impl Connection {
    pub(super) fn tls(self, scratch: &Scratch) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(scratch.join("ca.crt")).unwrap()).unwrap();
        #[allow(deprecated, reason = "the node uses this provider too")]
        let builder = rustls::ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config =
            builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth();
        let client = rustls::ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
        Self(Client::new(Box::new(rustls::StreamOwned::new(client, self.0.stream))))
    }

    /// A failed write shows at the next read.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let _ = self.0.stream.write_all(bytes).and_then(|()| self.0.stream.flush());
    }

    pub(super) fn send(&mut self, api_version: i16, body: impl Into<RequestBody>) -> RequestHeader {
        self.0.send(api_version, &body.into())
    }

    /// Returns `None` if the node has closed the connection.
    pub(super) fn receive(&mut self, request: &RequestHeader) -> Option<ResponseBody> {
        self.0.try_receive(request).inspect_err(assert_closed).ok()
    }

    pub(super) fn call(&mut self, api_version: i16, body: impl Into<RequestBody>) -> Option<ResponseBody> {
        self.0.try_call(api_version, &body.into()).inspect_err(assert_closed).ok()
    }

    pub(super) fn is_served(&mut self) -> bool {
        self.call(1, MetadataRequest::default()).is_some()
    }

    /// Waits until the node closes the connection.
    pub(super) fn expect_end(&mut self) {
        let _ = self.0.stream.read_to_end(&mut Vec::new()).inspect_err(assert_closed);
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
            let request = SaslAuthenticateRequest { auth_bytes: message };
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
        let user = ScramCredentialUpsertion {
            name: name.to_owned(),
            mechanism: ScramMechanism::Sha512.code(),
            iterations: 4096,
            salt: "salt".into(),
            salted_password: salted.clone(),
        };
        let mut request = AlterUserScramCredentialsRequest::default();
        request.upsertions.push(user);
        let Some(ResponseBody::AlterUserScramCredentials(response)) = self.call(0, request) else { panic!() };
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
        salted
    }
}

fn assert_closed(error: &std::io::Error) {
    assert_ne!(error.kind(), ErrorKind::WouldBlock, "the node neither responded nor closed the connection");
    assert_ne!(error.kind(), ErrorKind::Other, "the node sent part of a response: {error}");
}

pub(super) fn handshake(credentials: &Credentials) -> SaslHandshakeRequest {
    SaslHandshakeRequest { mechanism: credentials.mechanism().name().to_owned() }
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
