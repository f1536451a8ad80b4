//! Environments as they are written for Kafka's images start, or say what to change.

use tidelog_testkit::free_address;

use super::fixture::Fixture;

const FLAGS: &str = "--console off --config-env";

#[test]
fn zookeeper_cluster_is_refused_on_a_new_directory_and_reported_on_an_existing_one() {
    let fixture = Fixture::new();
    let own = "KAFKA_BROKER_ID=2\nKAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0";
    let with_zookeeper = format!("{own}\nKAFKA_ZOOKEEPER_CONNECT=127.0.0.1:2181");
    let error = fixture.spawn("node", FLAGS, &with_zookeeper).ready().err().expect("it would be alone");
    assert!(error.contains("broker.id is 2") && error.contains("controller.quorum.voters="), "{error}");
    assert!(!fixture.0.join("node").exists());
    fixture.spawn("node", FLAGS, own).ready().unwrap().stop();
    fixture.spawn("node", FLAGS, &with_zookeeper).ready().unwrap().expect_log("is a cluster of its own");
}

#[test]
fn initial_controllers_of_a_dynamic_quorum_form_one_cluster() {
    let fixture = Fixture::new();
    let client = free_address();
    let first = free_address();
    let second = free_address();
    let controllers = format!("1@{first}:AAAAAAAAAAAAAAAAAAAAAQ,2@{second}:AAAAAAAAAAAAAAAAAAAAAg");
    let nodes = [
        format!("KAFKA_CFG_NODE_ID=1\nKAFKA_INITIAL_CONTROLLERS={controllers}\nlisteners=PLAINTEXT://{client}"),
        format!(
            "KAFKA_NODE_ID=2\nSTORAGE_FORMAT_ARGS=--initial-controllers {controllers}\n\
             listeners=PLAINTEXT://127.0.0.1:0"
        ),
    ];
    let servers = format!("controller.quorum.bootstrap.servers={first},{second}");
    let nodes = [0, 1].map(|at| fixture.spawn(&format!("node{at}"), FLAGS, &format!("{}\n{servers}", nodes[at])));
    let _nodes = nodes.map(|node| node.ready().unwrap());
    assert!(fixture.run(&format!("cluster status -b {client}")).unwrap().contains("\nbroker 2 "));
}

#[test]
fn client_users_of_bitnami_log_in_with_plain() {
    let fixture = Fixture::new();
    let address = free_address();
    let settings = format!(
        "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://{address}\nKAFKA_CLIENT_USERS=ann,bob\nKAFKA_CLIENT_PASSWORDS=one,t\"wo"
    );
    let _node = fixture.spawn("node", FLAGS, &settings).ready().unwrap();
    for (password, is_accepted) in [("t\"wo", true), ("one", false)] {
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=bob";
        fixture.write("client.properties", &format!("{login}\nsasl.password={password}"));
        let result = fixture.run(&format!("topic list -b {address} --command-config client.properties"));
        assert_eq!(result.is_ok(), is_accepted, "{result:?}");
    }
}

#[test]
fn failed_start_lists_misspelled_keys_but_no_other_unknown_ones() {
    let settings = "num.partitions=0\nadvertized.listeners=PLAINTEXT://a:1\nmIIEvQIBADANBg";
    let error = Fixture::new().spawn("node", "", settings).ready().err().expect("the settings are invalid");
    assert!(error.contains("num.partitions") && error.contains("did you mean advertised.listeners?"), "{error}");
    assert!(!error.contains("mIIE"), "{error}");
}
