//! A directory with certificates, and node processes in it.

use std::fs;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tidelog_testkit::{Command, Process, Scratch, connect, eventually, wait_until};

use crate::common::tidelog;

pub(super) const STORES: &str = "ssl.keystore.location=broker.pem\nssl.truststore.location=ca.crt\n";
pub(super) const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub(super) struct Fixture(pub(super) Scratch);

impl Fixture {
    pub(super) fn new() -> Self {
        let fixture = Self(Scratch::new());
        fixture.run("cert --dir . broker alice").unwrap();
        fixture
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.0.join(name), text).unwrap();
    }

    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = tidelog();
        command.current_dir(self.0.path()).args(arguments.split_whitespace());
        command
    }

    /// Returns stdout, or stderr if the command fails.
    pub(super) fn run(&self, arguments: &str) -> Result<String, String> {
        let output = self.command(arguments).output();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// Starts a node without waiting for it. Lines of `settings` that start in upper case are environment variables.
    pub(super) fn spawn(&self, name: &str, flags: &str, settings: &str) -> Node {
        let (variables, properties): (Vec<_>, Vec<_>) =
            settings.lines().map(str::trim).partition(|line| line.starts_with(char::is_uppercase));
        self.write(&format!("{name}.properties"), &format!("# A file must not be empty.\n{}", properties.join("\n")));
        let mut command = self.command(&format!("node --data-dir {name} --config-file {name}.properties {flags}"));
        for (name, value) in variables.iter().filter_map(|line| line.split_once('=')) {
            command.env(name, value);
        }
        Node(command.spawn())
    }

    /// Returns a TLS connection that presents the certificate of `user`.
    pub(super) fn connect(&self, address: SocketAddr, user: Option<&str>) -> impl Read + Write + use<> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.0.join("ca.crt")).unwrap()).unwrap();
        #[allow(deprecated, reason = "only one provider is compiled in")]
        let builder = rustls::ClientConfig::builder().with_root_certificates(roots);
        let config = match user.map(|user| self.0.join(&format!("{user}.pem"))) {
            None => builder.with_no_client_auth(),
            Some(file) => {
                let chain = vec![CertificateDer::from_pem_file(&file).unwrap()];
                builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&file).unwrap()).unwrap()
            }
        };
        let connection = rustls::ClientConnection::new(Arc::new(config), address.ip().into()).unwrap();
        rustls::StreamOwned::new(connection, connect(address).unwrap())
    }
}

/// Returns the body of a response with status 200.
pub(super) fn get(mut stream: impl Read + Write, path: &str) -> io::Result<String> {
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes())?;
    let response = io::read_to_string(stream)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 200") => Ok(body.to_owned()),
        _ => Err(io::Error::other(response)),
    }
}

pub(super) struct Node(Process);

impl Node {
    pub(super) fn log(&self) -> String {
        self.0.stderr() + &self.0.stdout()
    }

    pub(super) fn expect_log(&self, text: &str) {
        eventually(|| if self.log().contains(text) { Ok(()) } else { Err(format!("no {text:?} in {}", self.log())) });
    }

    /// Waits until the node is ready. Returns its output if it exits instead.
    pub(super) fn ready(mut self) -> Result<Self, String> {
        wait_until(|| self.0.try_wait().is_some() || self.log().contains("Ctrl-C"));
        if self.0.try_wait().is_some() { Err(self.log()) } else { Ok(self) }
    }

    /// Waits until the node exits. Returns its output, as an error if it has failed.
    pub(super) fn exit(mut self) -> Result<String, String> {
        if self.0.wait().success() { Ok(self.log()) } else { Err(self.log()) }
    }

    pub(super) fn stop(&mut self) {
        self.0.stop();
    }
}
