//! A broker that is started from the command line describes the settings that it was given.

use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::{DescribeConfigsRequest, DescribeConfigsResource};
use tidelog_server::kafka_settings::KafkaSettings;
use tidelog_testkit::Scratch;
use tidelog_testkit::kafka::Client;

use crate::common::{await_address, node_command};

#[test]
fn broker_describes_its_file_configs_and_flags() {
    let scratch = Scratch::new();
    let (file, data) = (scratch.join("server.properties"), scratch.join("data"));
    let properties = "log.retention.hours=2\nnum.io.threads=8\nplugin.token=hunter2\nbroker.rack=file\nnum.partitions=1\n\
                      listeners=PLAINTEXT://127.0.0.1:1\n";
    std::fs::write(&file, properties).expect("write the properties");
    let mut command = node_command(&data);
    command.args(["--log", "warn", "--rack", "flag", "--config", "broker.session.timeout.ms=4000"]);
    let mut node = command.arg("--config-file").arg(&file).spawn();
    let address = await_address(&mut node);
    let resource =
        |resource_type| DescribeConfigsResource { resource_type, resource_name: "1".into(), configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![resource(4), resource(8)], ..Default::default() };
    let response = Client::connect(address).call(4, &request.into());

    let ResponseBody::DescribeConfigs(response) = response else { panic!("{response:?}") };
    let described = |name: &str| {
        let config = response.results.iter().flat_map(|result| &result.configs).find(|config| config.name == name);
        config.map(|config| (config.value.as_deref(), config.config_source, config.is_sensitive))
    };
    let (listener, data) = (format!("PLAINTEXT://{address}"), data.display().to_string());
    for (name, value) in [
        ("log.retention.hours", "2"),
        ("log.retention.ms", "7200000"),
        ("num.io.threads", "8"),
        ("num.partitions", "1"),
        ("broker.session.timeout.ms", "4000"),
        ("broker.rack", "flag"),
        ("listeners", &listener),
        ("log.dirs", &data),
    ] {
        assert_eq!(described(name), Some((Some(value), 4, false)), "{name}");
    }
    assert_eq!(described("plugin.token"), Some((None, 4, true)));
    assert_eq!(described("auto.create.topics.enable"), Some((Some("true"), 5, false)));
    assert_eq!(described("root"), Some((Some("WARN"), 6, false)));
}

#[test]
fn every_documented_setting_is_accepted_at_the_start() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/broker-settings.md");
    let page = std::fs::read_to_string(page).expect("read the reference");
    let (tables, _) = page.split_once("## Defaults for topic configs").expect("the section exists");
    let mut properties = String::new();
    for (name, rest) in tables.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | ")) {
        // Most settings without a default need files or other nodes, so only their names are checked.
        let checked = KafkaSettings::parse(&format!("{name}=1")).check_security_keys();
        assert!(!checked.is_err_and(|errors| errors.to_string().contains("cannot start with")), "{name}");
        let default = rest.strip_prefix('`').and_then(|rest| rest.split_once('`'));
        if let Some((value, _)) = default.filter(|(_, after)| !after.starts_with(" if ")) {
            properties += &format!("{name}={value}\n");
        }
    }
    assert!(properties.contains("tidelog.balancer.enable=true"), "{properties}");
    let scratch = Scratch::new();
    let file = scratch.join("server.properties");
    std::fs::write(&file, properties).expect("write the properties");
    await_address(&mut node_command(&scratch.join("data")).arg("--config-file").arg(&file).spawn());
}
