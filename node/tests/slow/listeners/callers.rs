//! The console and the Connect REST API apply the rules of the brokers to their callers.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use tidelog_protocol::id::NodeId;
use tidelog_service::claim::{ClaimError, REQUEST, Signer};
use tidelog_testkit::{connect, eventually, exchange_from, free_address};

use super::fixture::{AUTHORIZER, Fixture, Node, STORES};

const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const HOME: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);
const SASL: &str = "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN
    tidelog.bootstrap.user=admin
    tidelog.bootstrap.password.file=admin.password
    connection.failed.authentication.delay.ms=0";

/// A cluster with ACLs, whose commands run as a super user.
struct Site {
    nodes: Vec<Node>,
    fixture: Fixture,
    /// The client, peer and admin addresses of each broker.
    addresses: Vec<[SocketAddr; 3]>,
    protocol: &'static str,
    settings: String,
}

impl Site {
    fn new(brokers: usize, protocol: &'static str, settings: &str) -> Self {
        let addresses: Vec<_> = (0..brokers).map(|_| [(); 3].map(|()| free_address())).collect();
        let fixture = Fixture::new();
        let login = "sasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=secret";
        let (login, sasl) = if protocol.starts_with("SASL") { (login, SASL) } else { ("", "") };
        let server = addresses[0][0];
        fixture.write("admin.password", "secret");
        fixture.write("alice.password", "old");
        fixture.write(
            "admin",
            &format!("bootstrap.servers={server}\nsecurity.protocol={protocol}\nssl.ca.location=ca.crt\n{login}\n"),
        );
        let settings = format!("{STORES}{AUTHORIZER}\n{sasl}\n{settings}");
        Self { nodes: Vec::new(), fixture, addresses, protocol, settings }
    }

    fn start(mut self, flags: &str) -> Self {
        let nodes: Vec<Node> = (0..self.addresses.len()).map(|id| self.spawn(id, flags)).collect();
        self.nodes = nodes.into_iter().map(|node| node.ready().unwrap()).collect();
        self
    }

    fn spawn(&self, id: usize, flags: &str) -> Node {
        let voters: Vec<_> = self.addresses.iter().enumerate().map(|(id, it)| format!("{id}@{}", it[1])).collect();
        let [client, _, admin] = self.addresses[id];
        let flags = format!("--node-id {id} --cluster {} --admin-listen {admin} {flags}", voters.join(","));
        let settings = format!(
            "listeners={}://{client}\ntidelog.audit.file=audit{id}\ntidelog.peer.tls=required
            tidelog.peer.principals=User:CN=broker\n{}",
            self.protocol, self.settings
        );
        self.fixture.spawn(&format!("node{id}"), &flags, &settings)
    }

    fn run(&self, line: &str) -> String {
        self.fixture.run(&format!("{line} --command-config admin")).unwrap()
    }

    /// Creates the topic `t`, with a partition on each broker. Partition `N` has the record `record-N`.
    fn create_topic(&self) {
        let count = self.addresses.len();
        self.run(&format!("topic create t --partitions {count} --replication-factor 1"));
        for partition in 0..count {
            let line = format!("produce t --partition {partition} --command-config admin");
            assert!(self.fixture.command(&line).input(format!("record-{partition}\n")).output().status.success());
        }
    }

    /// Sends a request to the console of broker 0.
    fn console(&self, from: Ipv4Addr, account: &str, line: &str, form: &str) -> String {
        send(from, self.addresses[0][2], account, line, form)
    }

    fn count_exported(&self, from: Ipv4Addr, account: &str) -> usize {
        self.console(from, account, "GET /topic/export?name=t", "").matches("record-").count()
    }

    fn expect_exported(&self, from: Ipv4Addr, account: &str, expected: usize) {
        eventually(|| match self.count_exported(from, account) {
            count if count == expected => Ok(()),
            count => Err(format!("{from} gets {count} records, not {expected}")),
        });
    }

    /// Returns the entries of a broker's audit log, each as its event, principal, address, resource and result.
    fn audited(&self, id: usize) -> Vec<String> {
        let text = std::fs::read_to_string(self.fixture.0.join(&format!("audit{id}"))).unwrap_or_default();
        assert!(!text.contains("secret"), "{text}");
        let summary = |entry: Value| {
            let fields = ["event", "principal", "address", "resource", "result"];
            fields.iter().filter_map(|name| entry[name].as_str()).collect::<Vec<_>>().join(" ")
        };
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).map(summary).collect()
    }

    fn expect_audited(&self, id: usize, entry: &str) {
        eventually(|| {
            let all = self.audited(id);
            if all.iter().any(|it| it == entry) { Ok(()) } else { Err(format!("no {entry:?} in {all:#?}")) }
        });
    }
}

/// Every request also has headers that name another caller, which must have no effect.
fn send(from: Ipv4Addr, to: SocketAddr, account: &str, line: &str, body: &str) -> String {
    let request = format!(
        "{line} HTTP/1.0\r\nAuthorization: Basic {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         X-Forwarded-For: {OFFICE}\r\nTidelog-Caller: token {OFFICE} {}\r\n\r\n{body}",
        BASE64_STANDARD.encode(account),
        body.len(),
        BASE64_STANDARD.encode("User:other"),
    );
    exchange_from(from.into(), to, &request).unwrap_or_default()
}

#[track_caller]
fn assert_status(response: &str, status: u16) {
    assert_eq!(response.split(' ').nth(1), Some(&*status.to_string()), "{response:.2000}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn every_broker_applies_host_acls_to_the_address_of_the_browser() {
    let mut site = Site::new(3, "SASL_SSL", "").start("");
    site.create_topic();
    site.run("user create alice --password-file alice.password");
    site.run(&format!("acl add --allow-principal User:alice --allow-host {OFFICE} --operation Read --topic t"));
    site.expect_exported(OFFICE, "alice:old", 3);
    assert_status(&site.console(HOME, "alice:old", "GET /topic/export?name=t", ""), 403);
    (0..3).for_each(|id| site.expect_audited(id, &format!("login User:alice {OFFICE} OK")));

    // The other brokers must learn the new key of the console's node.
    site.nodes[0].stop();
    site.nodes[0] = site.spawn(0, "").ready().unwrap();
    site.expect_exported(OFFICE, "alice:old", 3);

    site.run("acl add --allow-principal User:alice --operation Read --topic t");
    site.run(&format!("acl add --deny-principal User:alice --deny-host {OFFICE}/32 --operation All --topic t"));
    site.expect_exported(HOME, "alice:old", 3);
    site.expect_exported(OFFICE, "alice:old", 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn host_acls_and_connection_limits_apply_without_a_login() {
    let settings = "allow.everyone.if.no.acl.found=true\nmax.connections.per.ip.overrides=127.0.0.4:0";
    let site = Site::new(1, "PLAINTEXT", settings).start("--http-auth none");
    site.create_topic();
    site.run(&format!("acl add --allow-principal User:* --allow-host {OFFICE} --operation Read --topic t"));
    assert_eq!([OFFICE, HOME].map(|from| site.count_exported(from, "")), [1, 0]);
    let page = site.console(Ipv4Addr::new(127, 0, 0, 4), "", "GET /topics", "");
    assert!(page.contains("max.connections.per.ip"), "{page}");
}

#[test]
fn claim_that_no_broker_has_signed_is_rejected() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for protocol in ["PLAINTEXT", "SASL_PLAINTEXT"] {
        let site = Site::new(2, protocol, "").start("");
        let broker = site.addresses[0][0];
        for node in [0, 1, 2] {
            let result = runtime.block_on(async {
                let mut stream = tokio::net::TcpStream::connect(broker).await?;
                Signer::new(NodeId(node), true).claim(&mut stream, OFFICE.into()).await
            });
            assert!(matches!(&result, Err(ClaimError::Rejected(why)) if why.contains("not signed")), "{result:?}");
        }
        let mut stream = connect(broker).unwrap();
        stream.write_all(&[REQUEST, &[7; 116]].concat()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        assert!(String::from_utf8_lossy(&response).contains("not signed"));
    }
}

#[test]
fn broker_that_cannot_take_a_claim_is_used_only_if_there_are_no_acls() {
    let fixture = Fixture::new();
    let broker = free_address();
    let _node = fixture.spawn("node", &format!("--listen {broker} --console off"), "").ready().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let results = [true, false].map(|is_required| {
        runtime.block_on(async {
            let mut stream = tokio::net::TcpStream::connect(broker).await?;
            Signer::new(NodeId(1), is_required).claim(&mut stream, OFFICE.into()).await
        })
    });
    assert!(matches!(results, [Err(ClaimError::Unsupported), Ok(())]), "{results:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn console_rejects_a_password_as_soon_as_it_is_changed_or_deleted() {
    let site = Site::new(1, "SASL_PLAINTEXT", "").start("");
    let get = |account| site.console(HOME, account, "GET /topics", "");
    site.run("user create alice --password-file alice.password");
    assert_status(&get("alice:old"), 200);
    site.fixture.write("alice.password", "new");
    site.run("user alter alice --password-file alice.password");
    assert_status(&get("alice:old"), 401);
    assert_status(&get("alice:new"), 200);
    site.expect_audited(0, &format!("login_failed User:alice {HOME} AUTHENTICATION_FAILED"));
    site.run("user delete alice");
    assert_status(&get("alice:new"), 401);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn changes_to_connectors_and_log_levels_are_audited_with_their_caller() {
    let site = Site::new(1, "SASL_PLAINTEXT", "");
    let rest = free_address();
    let login = std::fs::read_to_string(site.fixture.0.join("admin")).unwrap();
    site.fixture.write("worker", &format!("{login}listeners=http://{rest}\ntidelog.rest.auth=ops:secret"));
    let site = site.start("--connect worker");
    site.run("user create alice --password-file alice.password");
    let config = r#"{"name": "a b", "config": {"connector.class": "FileStreamSink", "topics": "t", "file": "secret"}}"#;
    assert_status(&send(HOME, rest, "ops:wrong", "POST /connectors", config), 401);
    assert_status(&send(HOME, rest, "ops:secret", "POST /connectors", config), 201);
    assert_status(&send(HOME, rest, "ops:secret", "GET /connectors", ""), 200);
    assert_status(&send(HOME, rest, "ops:secret", "PUT /connectors/none/pause", ""), 404);
    assert_status(&send(HOME, rest, "ops:secret", "PUT /admin/loggers/root", r#"{"level": "INFO"}"#), 200);
    assert_status(&site.console(HOME, "alice:old", "POST /connector?name=a+b", "do=pause"), 403);
    assert_status(&site.console(OFFICE, "admin:secret", "POST /connector?name=a+b", "do=delete&confirm=a+b"), 303);

    let expected = [
        format!("change User:ops {HOME} a b OK"),
        format!("change User:ops {HOME} none HTTP_404"),
        format!("change User:ops {HOME} root OK"),
        format!("change User:admin {OFFICE} a b OK"),
    ];
    site.expect_audited(0, &expected[3]);
    site.expect_audited(0, &format!("login_failed User:ops {HOME} AUTHENTICATION_FAILED"));
    site.expect_audited(0, &format!("denied User:alice {HOME} a b CLUSTER_AUTHORIZATION_FAILED"));
    let mut changes = site.audited(0);
    changes.retain(|entry| entry.starts_with("change") && !entry.contains("127.0.0.1 kafka-cluster"));
    changes.retain(|entry| !entry.ends_with("alice OK"));
    assert_eq!(changes, expected);
    assert!(!site.nodes[0].log().contains("tidelog.rest.auth"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses")]
fn open_rest_api_needs_a_choice_and_the_console_audits_changes_to_another_worker() {
    let site = Site::new(1, "SASL_PLAINTEXT", "");
    let rest = free_address();
    let login = std::fs::read_to_string(site.fixture.0.join("admin")).unwrap();
    let settings = format!("{login}offset.storage.file.filename=offsets");
    let site = site.start(&format!("--connect-url http://{rest}"));
    site.fixture.write("worker", &settings);
    site.fixture
        .command("connect standalone worker")
        .spawn()
        .await_stderr("without a REST API: the brokers are secured");
    site.fixture.write("worker", &format!("{settings}\nlisteners=http://{rest}"));
    let error = site.fixture.run("connect standalone worker").unwrap_err();
    assert!(error.contains("add tidelog.rest.auth=USER:PASSWORD to worker"), "{error}");
    site.fixture.write("worker", &format!("{settings}\nlisteners=http://{rest}\ntidelog.rest.auth=none"));
    let mut worker = site.fixture.command("connect standalone worker").spawn();
    worker.await_stderr("the REST API is listening");
    assert_status(&site.console(HOME, "admin:secret", "POST /connector?name=none", "do=stop"), 404);
    site.expect_audited(0, &format!("change User:admin {HOME} none HTTP_404"));
    worker.await_stderr("a change was requested");
}

/// Returns whether a scrape has series that contain `name`, which its gauge of withheld series must agree with.
#[track_caller]
fn scrape_names(address: SocketAddr, account: &str, name: &str) -> bool {
    let response = send(Ipv4Addr::LOCALHOST, address, account, "GET /metrics", "");
    assert_status(&response, 200);
    let is_complete = response.contains("\ntidelog_scrape_withheld_series 0");
    assert!(is_complete || !response.contains(name), "{response}");
    response.contains(name)
}

#[test]
fn metrics_name_topics_groups_and_queries_only_to_a_user_who_may_describe_the_cluster() {
    let sql = free_address();
    let site = Site::new(1, "SASL_PLAINTEXT", "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1");
    let site = site.start(&format!("--console off --sql {sql} --sql-config admin"));
    let admin = site.addresses[0][2];
    site.create_topic();
    site.run("user create alice --password-file alice.password");
    site.run("consume t --group board --from-beginning --max-messages 1");
    let statements = "CREATE STREAM s (v STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='KAFKA'); \
                      CREATE STREAM merger AS SELECT * FROM s;";
    let body = serde_json::json!({"ksql": statements}).to_string();
    eventually(|| {
        let response = send(Ipv4Addr::LOCALHOST, sql, "admin:secret", "POST /ksql", &body);
        if response.contains("MERGER") { Ok(()) } else { Err(response) }
    });
    let series = [(admin, "topic=\"t\""), (admin, "board"), (admin, "MERGER"), (sql, "MERGER")];
    for (address, name) in series {
        eventually(|| scrape_names(address, "admin:secret", name).then_some(()).ok_or(name));
        for account in ["", "admin:wrong", "alice:old"] {
            assert!(!scrape_names(address, account, name), "{account:?} sees {name}");
        }
    }
    assert!(scrape_names(admin, "admin:secret", "tidelog_offline_partitions 0"));
    assert!(site.console(Ipv4Addr::LOCALHOST, "", "GET /metrics", "").contains("\ntidelog_offline_partitions 0"));
    site.run("acl add --allow-principal User:alice --operation Describe --cluster");
    assert!(series.into_iter().all(|(address, name)| scrape_names(address, "alice:old", name)));
}

#[test]
fn http_ports_beside_acls_without_passwords_need_an_account() {
    let site = Site::new(1, "PLAINTEXT", "allow.everyone.if.no.acl.found=true");
    site.fixture.write("worker", &format!("bootstrap.servers=127.0.0.1:1\nlisteners=http://{}", free_address()));
    let any_port = "127.0.0.1:0";
    for flag in ["--connect worker".to_owned(), format!("--schema-registry {any_port}"), format!("--sql {any_port}")] {
        let error = site.spawn(0, &flag).exit().expect_err(&flag);
        assert!(error.contains("secured, but"), "{error}");
    }
    let mut site = site.start("");
    let admin = site.addresses[0][2];
    site.create_topic();
    assert_status(&site.console(Ipv4Addr::LOCALHOST, "", "GET /topics", ""), 404);
    assert!(!scrape_names(admin, "", "topic=\"t\""));

    site.nodes[0].stop();
    site.fixture.write("accounts", "ops:password");
    site.nodes[0] = site.spawn(0, "--http-auth accounts").ready().unwrap();
    assert_eq!(["ops:password", "ops:wrong"].map(|it| scrape_names(admin, it, "topic=\"t\"")), [true, false]);
}
