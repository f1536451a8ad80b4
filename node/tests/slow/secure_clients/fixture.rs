//! A node process with ACLs and one listener for each security protocol.

use std::fs;
use std::net::SocketAddr;

use tidelog_testkit::{Command, Process, Scratch, free_address};

use crate::common::{await_address, tidelog};

pub(super) struct Node {
    processes: Vec<Process>,
    pub(super) scratch: Scratch,
    pub(super) sasl_ssl: SocketAddr,
    pub(super) sasl: SocketAddr,
    /// Requires a client certificate.
    pub(super) ssl: SocketAddr,
    pub(super) plain: SocketAddr,
    pub(super) admin: SocketAddr,
}

impl Node {
    /// Writes the certificates, and a command config for each user. A user's password is `NAME-secret`.
    pub(super) fn new() -> Self {
        let [sasl_ssl, sasl, ssl, plain, admin] = [(); 5].map(|()| free_address());
        let node = Self { scratch: Scratch::new(), processes: Vec::new(), sasl_ssl, sasl, ssl, plain, admin };
        node.ok("admin", "cert --dir . broker app", "");
        node.write("admin.password", "admin-secret\n");
        ["admin", "alice", "bob"].into_iter().for_each(|user| node.write(user, &node.login(user)));
        node
    }

    pub(super) fn login(&self, user: &str) -> String {
        format!(
            "bootstrap.servers=SASL_SSL://{}\nsecurity.protocol=SASL_SSL\nssl.truststore.location=ca.crt\n\
             sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={}\n",
            self.sasl_ssl,
            jaas(user)
        )
    }

    pub(super) fn start(mut self, settings: &str, flags: &str) -> Self {
        let Self { sasl_ssl, sasl, ssl, plain, admin, .. } = self;
        let properties = format!(
            "node.id=0
            listeners=SASL_SSL://{sasl_ssl},SASL_PLAINTEXT://{sasl},SSL://{ssl},PLAINTEXT://{plain}
            ssl.keystore.location=broker.pem
            ssl.truststore.location=ca.crt
            listener.name.ssl.ssl.client.auth=required
            sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            tidelog.bootstrap.user=admin
            tidelog.bootstrap.password.file=admin.password
            connection.failed.authentication.delay.ms=0
            group.initial.rebalance.delay.ms=0
            offsets.topic.num.partitions=1
            transaction.state.log.num.partitions=1
            {settings}"
        );
        self.write("server.properties", &properties);
        let line = format!("node --data-dir=data --config-file=server.properties --admin-listen={admin} {flags}");
        await_address(self.spawn(&line));
        self
    }

    /// Returns the stderr of all processes.
    pub(super) fn log(&self) -> String {
        self.processes.iter().map(Process::stderr).collect()
    }

    /// Starts a process that is killed with the node.
    pub(super) fn spawn(&mut self, line: &str) -> &mut Process {
        self.processes.push(self.command(line).spawn());
        self.processes.last_mut().expect("it was just added")
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = tidelog();
        command.args(line.split_whitespace()).current_dir(self.scratch.path());
        command.env("TIDELOG_PLUGIN_DIR", "installed").env("ADMIN_PASSWORD", "admin-secret");
        command
    }

    /// Runs a command with a command config. Returns its stdout, or its stderr if it fails.
    pub(super) fn run(&self, config: &str, line: &str, stdin: &str) -> Result<String, String> {
        let output = self.command(line).env("TIDELOG_COMMAND_CONFIG", config).input(stdin).output();
        let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        assert!(!out.contains("-secret") && !error.contains("-secret"), "{line} shows a password: {out}{error}");
        if output.status.success() { Ok(out) } else { Err(error) }
    }

    #[track_caller]
    pub(super) fn ok(&self, config: &str, line: &str, stdin: &str) -> String {
        self.run(config, line, stdin).expect(line)
    }

    /// The command must fail definitely, and not by a timeout.
    #[track_caller]
    pub(super) fn fails(&self, config: &str, line: &str, expected: &str) {
        let error = self.run(config, line, "x\n").expect_err(line);
        let is_definite = !["timed out", "in time", "may or may not"].iter().any(|text| error.contains(text));
        assert!(error.contains(expected) && is_definite, "{line}: expected {expected:?}: {error}");
    }

    /// Creates a user with one ACL command for each of `grants`.
    pub(super) fn add_user(&self, user: &str, grants: &[&str]) {
        self.ok("admin", &format!("user create {user} --password-file -"), &format!("{user}-secret\r\n"));
        for grant in grants {
            self.ok("admin", &format!("acl add --allow-principal User:{user} {grant}"), "");
        }
    }

    pub(super) fn write(&self, name: &str, content: &str) {
        fs::write(self.scratch.join(name), content).expect("the directory is writable");
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.scratch.join(name)).unwrap_or_default()
    }
}

pub(super) fn jaas(user: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!("{module} required username=\"{user}\" password=\"{user}-secret\";")
}
