//! Properties files and environment variables as they are written for Kafka.

use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::{DescribeConfigsRequest, DescribeConfigsResource, MetadataRequest};
use tidelog_testkit::free_address;
use tidelog_testkit::kafka::Client;

use super::fixture::{AUTHORIZER, Fixture, STORES};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
fn each_listener_advertises_its_own_address() {
    let (fixture, inside, outside) = (Fixture::new(), free_address(), free_address());
    let settings = format!(
        "broker.id=0
         zookeeper.connect=localhost:2181
         listeners=inside://{inside}, OUTSIDE://{outside}
         advertised.listeners=OUTSIDE://127.0.0.2:2,INSIDE://localhost:1
         listener.security.protocol.map=INSIDE:PLAINTEXT, OUTSIDE:PLAINTEXT"
    );
    let node = fixture.spawn("node", "--console off", &settings).ready().unwrap();
    node.expect_log("does not use ZooKeeper");
    for (address, expected) in [(inside, (0, "localhost", 1)), (outside, (0, "127.0.0.2", 2))] {
        let response = Client::connect(address).call(9, &MetadataRequest::default().into());
        let ResponseBody::Metadata(response) = response else { panic!("{response:?}") };
        let broker = &response.brokers[0];
        assert_eq!((broker.node_id, broker.host.as_str(), broker.port), expected);
    }
}

#[test]
fn environment_and_providers_configure_a_node_without_revealing_secrets() {
    let (fixture, address) = (Fixture::new(), free_address());
    fixture.write("password", "secret\r\n");
    fixture.write("values", "threads=7\nalice=hunter2");
    let settings = format!(
        "num.partitions=2
         group.max.size=2
         num.io.threads=${{file:values:threads}}
         broker.rack=${{env:ZONE}}
         ZONE=north
         KAFKA_NUM_PARTITIONS=3
         KAFKA_GROUP_MAX_SIZE=3
         KAFKA_CFG_LISTENERS=SASL_SSL://127.0.0.1:0,PLAINTEXT://{address},CONTROLLER://127.0.0.1:0
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:SASL_PLAINTEXT
         KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
         KAFKA_LISTENER_NAME_SASL_SSL_SASL_ENABLED_MECHANISMS=PLAIN
         KAFKA_LISTENER_NAME_SASL__SSL_PLAIN_SASL_JAAS_CONFIG={PLAIN} user_alice=\"${{file:values:alice}}\";
         KAFKA_SSL_KEYSTORE_FILENAME={}/service/src/tls/certificates/openssl.p12
         KAFKA_SSL_KEYSTORE_CREDENTIALS={}
         KAFKA_HEAP_OPTS=-Xmx1g
         KAFKA_PORT=tcp://127.0.0.1:9092
         KAFKA_SSL_SERVICE_HOST=127.0.0.1",
        env!("CARGO_MANIFEST_DIR"),
        fixture.0.join("password").display(),
    );
    let flags = "--console off --log debug --config-env --config group.max.size=4";
    let node = fixture.spawn("node", flags, &settings).ready().unwrap();
    let resource = DescribeConfigsResource { resource_type: 4, resource_name: "1".into(), configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = Client::connect(address).call(4, &request.into());
    let ResponseBody::DescribeConfigs(response) = response else { panic!("{response:?}") };
    for (name, value) in [
        ("num.partitions", Some("3")),
        ("group.max.size", Some("4")),
        ("num.io.threads", Some("7")),
        ("broker.rack", Some("north")),
        ("listener.name.sasl_ssl.sasl.enabled.mechanisms", Some("PLAIN")),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", None),
        ("ssl.keystore.password", None),
    ] {
        let config = response.results[0].configs.iter().find(|config| config.name == name).expect(name);
        assert_eq!((config.value.as_deref(), config.is_sensitive), (value, value.is_none()), "{name}");
    }
    let log = node.log();
    assert!(!log.contains("hunter2") && !log.contains("is unknown"), "{log}");
}

#[test]
fn setting_that_cannot_be_honoured_stops_the_start() {
    let fixture = Fixture::new();
    fixture.write("jaas.conf", "KafkaServer { com.sun.security.auth.module.Krb5LoginModule required; com.example.Ldap required password=\"hunter2\"; };");
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=PLAIN";
    let tls = &format!("{STORES}listeners=SSL://127.0.0.1:0");
    let cluster = &format!("{tls}\ncontroller.quorum.voters=1@{},2@{}", free_address(), free_address());
    for (base, setting, expected) in [
        ("", "listeners=OUT://127.0.0.1:0", "has no security protocol"),
        ("", "listeners=PLAINTEXT://127.0.0.1:0,plaintext://127.0.0.1:0", "two listeners are named"),
        ("", "listeners=PLAINTEXT://127.0.0.1:1,SSL://127.0.0.1:1", "both use port 1"),
        ("", "advertised.listeners=SSL://localhost:1", "but listeners does not"),
        ("", "listener.security.protocol.map=PLAINTEXT:SSL", "set ssl.keystore.location"),
        ("", "sasl.enabled.mechanisms=PLAIN", "would be open"),
        ("", "authorizer.class.name=com.example.Authorizer", "cannot run Java"),
        ("", "principal.builder.class=com.example.Builder", "cannot run the Java class"),
        ("", "delegation.token.secret.key=hunter2", "delegation tokens"),
        ("", "tidelog.peer.tsl=required", "did you mean tidelog.peer.tls"),
        ("", "log.retention.hour=-1", "did you mean log.retention.hours"),
        ("", "listners=SSL://127.0.0.1:0", "did you mean listeners"),
        ("", "super.users=User:a,User:b", "semicolons"),
        ("", "ssl.key.password=${env:MISSING}", "MISSING is not set"),
        ("", "KAFKA_SSL_KEY_CREDENTIALS=hunter2", "/etc/kafka/secrets"),
        ("", "security.protocol=SASL_SSL", "would be open"),
        (tls, "sasl.enabled.mechanisms=PLAIN", "would be open"),
        (tls, "ssl.key.pasword=hunter2", "did you mean ssl.key.password"),
        (tls, "listener.name.sll.ssl.client.auth=required", "no listener has this name"),
        (tls, "listener.name.ssl.ssl.client.auth=true", "must be one of"),
        (sasl, "sasl.enabled.mechanisms=", "Kerberos"),
        (sasl, "sasl.enabled.mechanisms=PLAIN,GSSAPI", "does not support GSSAPI"),
        (sasl, "sasl.enabled.mechanisms=OAUTHBEARER", "set sasl.oauthbearer.jwks.endpoint.url"),
        (sasl, "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:keys", "expected.issuer"),
        (sasl, "listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=a.B", "Java class a.B"),
        (sasl, &format!("sasl.jaas.config={PLAIN} user_a=\"hunter2\""), "`;` is missing"),
        (sasl, "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=jaas.conf", "login module com.example.Ldap"),
        (sasl, "listener.name.sasl_plaintext.ssl.key.pem=a\nlistener.name.sasl.plaintext.ssl.key.pem=b", "two values"),
        (sasl, "tidelog.bootstrap.user=admin", "set both"),
        (cluster, "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT", "requires SASL between brokers"),
        (cluster, "", "set tidelog.peer.tls=required"),
        (cluster, &format!("listeners=PLAINTEXT://127.0.0.1:0\n{AUTHORIZER}"), "set tidelog.peer.tls=required"),
        (cluster, "listeners=PLAINTEXT://127.0.0.1:0,SSL://0.0.0.0:0", "set tidelog.peer.tls=required"),
        (cluster, "inter.broker.listener.name=SSL", "add User:CN=broker to tidelog.peer.principals"),
        (cluster, "security.inter.broker.protocol=SSL\nssl.truststore.location=alice.crt", "would reject"),
    ] {
        let settings = format!("listeners=PLAINTEXT://127.0.0.1:0\n{base}\n{setting}");
        let error = fixture.spawn("node", "--console off --config-env", &settings).ready().err().expect(setting);
        assert!(error.contains(expected) && !error.contains("hunter2"), "{setting}: {error}");
        assert!(!fixture.0.join("node").exists(), "{setting} created the data directory");
    }
}

#[test]
fn near_miss_of_a_security_setting_stops_commands_and_services() {
    let fixture = Fixture::new();
    let rest = "bootstrap.servers=127.0.0.1:1\nkey.converter=StringConverter\nvalue.converter=StringConverter";
    for (command, key, intended) in [
        ("topic list --command-config", "security.protocl", "security.protocol"),
        ("connect standalone", "tidelog.rest.auht", "tidelog.rest.auth"),
        ("connect standalone", "producer.security.protocl", "security.protocol"),
        ("rest-proxy --command-config", "ssl.client.auht", "ssl.client.auth"),
        ("schema server --command-config", "listener.https.ssl.client.auth", "listeners.https.ssl.client.auth"),
    ] {
        fixture.write("file", &format!("{rest}\n{key}=hunter2"));
        let error = fixture.run(&format!("{command} file")).expect_err(key);
        let is_explained = error.contains(&format!("could weaken security; did you mean {intended}?"));
        assert!(is_explained && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn empty_settings_file_and_account_in_place_of_a_file_stop_the_start() {
    let fixture = Fixture::new();
    fixture.write("empty", "\n");
    let error = fixture.run("node --listen 127.0.0.1:0 --console off --config-file empty").unwrap_err();
    assert!(error.contains("empty is empty"), "{error}");
    let error = fixture.run("node --listen 127.0.0.1:0 --console off --http-auth ops:hunter2").unwrap_err();
    assert!(error.contains("write USER:PASSWORD into a file") && !error.contains("hunter2"), "{error}");
}

#[test]
fn ignored_variable_for_security_stops_the_start() {
    let fixture = Fixture::new();
    let node = fixture.spawn("node", "--listen 127.0.0.1:0", "KAFKA_LISTENERS=SASL_SSL://127.0.0.1:0");
    let Err(message) = node.ready() else { panic!("the node has started") };
    assert!(message.contains("pass --config-env"), "{message}");
}
