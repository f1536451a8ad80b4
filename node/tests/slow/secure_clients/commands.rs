use serde_json::{Value, json};
use tidelog::client::Driver;
use tidelog_client::{Assignment, Config, Failure, GroupConfig, OffsetSpec, Operation, Record, TransactionConfig};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;
use tidelog_testkit::eventually;

use super::fixture::{Node, jaas};

fn parse(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[test]
fn login_may_come_from_a_jaas_file_and_have_unused_options() {
    let node = Node::new().start("", "");
    let module = |options: &str| jaas("admin").replace(';', &format!(" {options};"));
    let settings = node.login("admin").replace(&jaas("admin"), "");
    node.write("client", &settings);
    node.write("jaas.conf", &format!("KafkaServer {{ }};\r\nKafkaClient {{ {} }};", module("user_a=b debug=true")));
    let mut command = node.command("user list --command-config client");
    let output = command.env("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=jaas.conf").output();
    assert!(output.status.success(), "{output:?}");
    node.write("client", &format!("{settings}sasl.jaas.config={}", module("tokenauth=true")));
    node.fails("client", "user list", "delegation tokens");
}

#[test]
fn administrator_manages_users_acls_and_quotas() {
    let node = Node::new().start("", "");
    node.add_user("alice", &["--producer --consumer --topic a- --group a- --resource-pattern-type prefixed"]);
    node.fails("admin", "user create alice --password-file -", "already exists");
    node.ok("alice", "produce a-1", "one\n");
    assert_eq!(node.ok("alice", "consume a-1 --group a-1 --from-beginning --exit-at-end", ""), "one\n");
    node.fails("alice", "produce other", "access topic other: not authorized (TOPIC_AUTHORIZATION_FAILED)");
    node.fails("alice", "consume a-1 --group other", "group other");
    node.fails("alice", "produce a-1 --transactional-id other", "transactional id other");
    node.fails("alice", "user list", "the cluster: not authorized");
    assert!(node.ok("admin", "cluster status --json", "").contains(&node.sasl_ssl.to_string()));

    let acls = parse(&node.ok("admin", "acl list --json --group a-1 --resource-pattern-type match", ""));
    let expected = json!({"resource_type": "Group", "resource_name": "a-", "pattern_type": "Prefixed",
        "principal": "User:alice", "host": "*", "operation": "Read", "permission": "Allow"});
    assert_eq!(acls, [expected]);
    node.fails("admin", "acl add --allow-principal User:alice --group g --operation write", "does not apply");
    node.fails("admin", "acl remove --topic a-", "--force");
    node.ok("admin", "acl add --deny-principal User:alice --topic a-1 --operation read", "");
    node.fails("alice", "consume a-1 --from-beginning", "a-1-0");
    assert_eq!(node.ok("admin", "acl remove --topic a-1 --force", "").lines().count(), 1);

    node.ok("admin", "quota set --user alice --client-defaults --producer-byte-rate 7 --consumer-byte-rate 9", "");
    node.ok("admin", "quota remove --user alice --client-defaults --producer-byte-rate", "");
    let expected = json!({"entity": {"user": "alice", "client-id": null}, "consumer_byte_rate": 9});
    assert_eq!(parse(&node.ok("admin", "quota list --json", "")), [expected]);

    node.ok("admin", "user alter alice --password-file - --mechanism scram-sha-256", "new");
    assert_eq!(node.ok("admin", "user list", ""), "alice  SCRAM-SHA-256 (4096 iterations)\n");
    node.fails("alice", "topic list", "Authentication failed");
    node.ok("admin", "user delete alice", "");
    assert_eq!(node.ok("admin", "user list", ""), "");
}

#[test]
fn each_protocol_connects_and_each_mismatch_names_its_fix() {
    let node = Node::new().start("super.users=User:CN=app\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "");
    node.ok("admin", "cert --dir other app", "");
    node.write("secrets", "user=admin");
    let base = "bootstrap.servers=127.0.0.1:1\nssl.ca.location=ca.crt\nsasl.mechanisms=PLAIN\n\
                sasl.username=${file:secrets:user}\nsasl.password=${env:ADMIN_PASSWORD}";
    for (address, settings, error) in [
        (node.sasl_ssl, "sasl_ssl", ""),
        (node.sasl, "sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-256", ""),
        (node.ssl, "ssl\nssl.key.location=app.key\nssl.certificate.location=app.crt", ""),
        (node.sasl_ssl, "plaintext", "requires TLS"),
        (node.sasl_ssl, "ssl", "requires a login: set security.protocol to SASL_SSL"),
        (node.sasl, "plaintext", "sasl.mechanism to PLAIN or SCRAM-SHA-256"),
        (node.sasl, "sasl_ssl", "does not use TLS"),
        (node.plain, "ssl", "does not use TLS"),
        (node.plain, "sasl_plaintext", "does not use SASL"),
        (node.ssl, "ssl", "requires a client certificate"),
        (node.ssl, "ssl\nssl.keystore.location=other/app.pem", "rejected our certificate"),
        (node.sasl_ssl, "sasl_ssl\nssl.ca.location=other/ca.crt", "is not trusted"),
        (node.sasl_ssl, "sasl_ssl\nsasl.password=wrong-secret", "Authentication failed"),
        (node.sasl_ssl, "sasl_ssl\nsasl.mechanisms=SCRAM-SHA-512", "SCRAM-SHA-512 is not enabled"),
        (node.sasl_ssl, "sasl_ssl\nsasl.mechanisms=GSSAPI", "GSSAPI is not supported"),
        (node.sasl_ssl, "sasl_ssl\nsasl.jaas.config=PlainLoginModule required password=\"a-secret\"", "`;`"),
    ] {
        node.write("client", &format!("{base}\nsecurity.protocol={settings}"));
        let line = format!("quota set --user u --producer-byte-rate 1 -b {address}");
        if error.is_empty() { drop(node.ok("client", &line, "")) } else { node.fails("client", &line, error) }
    }
}

#[test]
fn every_kind_of_operation_fails_definitely_when_it_is_rejected() {
    let node = Node::new().start("", "");
    node.ok("admin", "acl add --allow-principal User:ANONYMOUS --group g", "");
    let topic = || "t".to_owned();
    let produce = |partition| vec![Operation::Produce { topic: topic(), partition, record: Record::default() }];
    let assign = |from| Operation::Assign { partitions: vec![Assignment { topic: topic(), partition: 0, from }] };
    let poll = Operation::Poll { max_records: 1, max_wait: Duration::from_secs(60) };
    let scripts = [
        produce(None),
        produce(Some(0)),
        vec![assign(OffsetSpec::Earliest)],
        vec![assign(OffsetSpec::Offset(Offset(0))), poll],
        vec![Operation::Subscribe { topics: vec![topic()], group: GroupConfig::new("g") }],
        vec![Operation::InitTransactions { config: TransactionConfig::new("t") }],
        vec![Operation::DescribeGroup { group: "t".to_owned() }],
        vec![Operation::DeleteTopic { name: topic() }],
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    for address in [node.plain, node.sasl, node.ssl] {
        for script in &scripts {
            let mut driver = Driver::new(Config::new(vec![(address.ip().to_string(), address.port())]));
            let failure =
                script.iter().find_map(|it| runtime.block_on(driver.run(it.clone())).err()).expect("it fails");
            let is_expected = match &failure {
                Failure::Definite { message, .. } if address == node.plain => {
                    failure.is_unauthorized() && message.contains("t: ")
                }
                failure => matches!(failure, Failure::Definite { error: ErrorCode::IllegalSaslState, .. }),
            };
            assert!(is_expected, "{script:?}: {failure:?}");
        }
    }
}

#[test]
fn throttled_producer_outlasts_its_timeout_and_its_sessions() {
    let node = Node::new().start("connections.max.reauth.ms=1500", "");
    node.add_user("alice", &["--producer --topic t"]);
    node.ok("admin", "topic create t", "");
    node.ok("admin", "quota set --user alice --producer-byte-rate 50000", "");
    let lines: String = (0..400).map(|number| format!("{number:0999}\n")).collect();
    node.ok("alice", "produce t --timeout 4", &lines);
    assert!(node.ok("admin", "consume t --from-beginning --exit-at-end", "") == lines);
}

#[test]
fn producer_without_acks_fails_if_a_quota_holds_back_its_last_records() {
    let node = Node::new().start("", "");
    node.add_user("alice", &["--producer --topic t"]);
    node.ok("admin", "topic create t", "");
    node.ok("admin", "quota set --user alice --producer-byte-rate 1000", "");
    // One request could hold a megabyte, and the broker would read it before the quota applies.
    let lines: String = (0..2_000).map(|number| format!("{number:0999}\n")).collect();
    match node.run("alice", "produce t --acks 0 --timeout 2", &lines) {
        Err(error) => assert!(error.contains("has not read the last records"), "{error}"),
        // A busy broker can read all requests before it has handled the first. The quota then holds nothing back.
        Ok(_) => eventually(|| {
            let stored = node.ok("admin", "consume t --from-beginning --exit-at-end", "").lines().count();
            (stored == 2_000).then_some(()).ok_or_else(|| format!("the command succeeded, but {stored} are stored"))
        }),
    }
}

#[test]
fn certificate_has_the_name_of_the_bootstrap_user_only_if_super_users_lists_it() {
    for listed in ["other", "admin"] {
        let settings = format!("ssl.principal.mapping.rules=RULE:^CN=app$/admin/,DEFAULT\nsuper.users=User:{listed}");
        let mut node = Node::new().start(&settings, "");
        let tls = "security.protocol=SSL\nssl.truststore.location=ca.crt\nssl.keystore.location=app.pem";
        node.write("app", &format!("bootstrap.servers={}\n{tls}", node.ssl));
        if listed == "admin" {
            node.ok("app", "user list", "");
        } else {
            node.spawn("user list --command-config app");
            let is_refused = || node.log().contains("must log in with its password");
            eventually(|| is_refused().then_some(()).ok_or_else(|| node.log()));
        }
    }
}
