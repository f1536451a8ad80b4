//! The contents of the audit log, the node's log and recordings.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use tidelog_protocol::kafka::messages::{DeleteGroupsRequest, IncrementalAlterConfigsRequest};
use tidelog_testkit::{Scratch, wait_until};

use super::fixture::{Node, PASSWORD, command, plain, scram};

#[test]
fn audit_log_has_logins_denials_and_changes_and_follows_a_rotation() {
    let scratch = Scratch::new();
    let node = Node::start(&scratch, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let read = |name| fs::read_to_string(scratch.join(name)).unwrap();
    let mut admin = node.connect("SASL_PLAINTEXT");
    admin.log_in(&scram("admin", PASSWORD)).unwrap();
    wait_until(|| read("audit.log").contains(r#""event":"login","principal":"User:admin","address":"127.0.0.1""#));
    fs::rename(scratch.join("audit.log"), scratch.join("audit.log.1")).unwrap();

    admin.create_user("alice");
    let name = "a\n\"\u{1b}\u{2028}";
    for _ in 0..3 {
        node.connect("SASL_PLAINTEXT").log_in(&plain(name, PASSWORD)).unwrap_err();
        node.connect("PLAINTEXT").call(1, DeleteGroupsRequest { groups_names: vec!["g".into()] });
    }
    drop(admin);
    node.stop();
    let text = read("audit.log");
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let count = |event: &str, field: &str, value: &str| -> u64 {
        let matching = lines.iter().filter(|line| line["event"] == event && line[field] == value);
        matching.map(|line| line["count"].as_u64().unwrap()).sum()
    };
    assert_eq!(count("login_failed", "principal", &format!("User:{name}")), 3, "{text}");
    assert_eq!(count("denied", "resource", "g"), 3, "{text}");
    assert_eq!(count("change", "api", "AlterUserScramCredentials"), 1, "{text}");
    assert!(text.is_ascii() && read("audit.log.1").lines().count() == 1);
}

#[test]
fn recording_with_verifiers_replays_and_no_file_holds_a_secret() {
    let scratch = Scratch::new();
    let settings = format!("connections.max.reauth.ms=600000\nssl.key.password={PASSWORD}");
    let flags = ["--record", "recording", "--record-verifiers", "--log", "trace"];
    let node = Node::spawn(command(&scratch, &settings).args(flags), 3);
    let (mut client, admin) = (node.connect("SASL_PLAINTEXT"), plain("admin", PASSWORD));
    assert!(client.log_in(&admin).is_ok() && client.log_in(&admin).is_ok());
    assert_eq!(node.connect("PLAINTEXT").exchange(&admin), Err(34));
    let salted = node.connect("PLAINTEXT").create_user("alice");
    let mut alter = IncrementalAlterConfigsRequest::default();
    alter.resources.push(Default::default());
    alter.resources[0].resource_type = 4;
    alter.resources[0].configs.push(Default::default());
    alter.resources[0].configs[0].name = "listener.name.sasl_ssl.ssl.key.password".into();
    alter.resources[0].configs[0].value = Some(PASSWORD.into());
    assert!(client.call(1, alter).is_some());
    drop(client);
    let log = node.stop().into_bytes();

    let [recording, audit] = ["recording", "audit.log"].map(|name| fs::read(scratch.join(name)).unwrap());
    assert!(!tidelog_server::record::replay(&recording[..]).unwrap().cut);
    for (name, bytes) in [("log", log), ("recording", recording), ("audit log", audit)] {
        for secret in [PASSWORD.as_bytes(), salted.expose()] {
            assert!(!bytes.windows(secret.len()).any(|window| window == secret), "the {name} holds a secret");
        }
    }
    let mode = |name| fs::metadata(scratch.join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["data", "recording", "audit.log"].map(mode), [0o700, 0o600, 0o600]);
}

#[test]
fn recording_is_deleted_when_a_user_is_created_or_found_on_disk() {
    let scratch = Scratch::new();
    let settings = "listeners=PLAINTEXT://127.0.0.1:0
        ssl.keystore.location=
        sasl.enabled.mechanisms=
        tidelog.bootstrap.user=
        tidelog.bootstrap.password.file=";
    for first_start in [true, false] {
        let mut node = Node::spawn(command(&scratch, settings).args(["--record", "recording"]), 1);
        if first_start {
            assert!(scratch.join("recording").exists());
            node.connect("PLAINTEXT").create_user("alice");
        }
        node.expect_log("deleted the recording");
        assert!(!scratch.join("recording").exists());
    }
}

#[test]
fn unusable_settings_stop_the_start_before_the_data_directory_exists() {
    let scratch = Scratch::new();
    for (settings, flags, expected) in [
        ("", &["--record", "recording"][..], "--record-verifiers"),
        ("tidelog.bootstrap.password.file=missing", &[], "tidelog.bootstrap.password.file"),
        ("tidelog.audit.file=missing/audit.log", &[], "tidelog.audit.file"),
    ] {
        let output = command(&scratch, settings).args(flags).output();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains(expected) && !scratch.join("data").exists(), "{message}");
    }
}
