//! Renders `broker-settings.md` from the tables that the settings parser uses.

use tidelog_broker::controller::configs::{DEFINITIONS, unsupported};

use super::{Page, code, escape};
use tidelog_server::kafka_settings::groups::GROUP_SETTINGS;
use tidelog_server::kafka_settings::security_table::SECURITY_SETTINGS;
use tidelog_server::kafka_settings::table::{
    DefaultValue, Parser, REJECTIONS, SCALED_TOPIC_DEFAULTS, SETTINGS, Setting,
};
use tidelog_server::kafka_settings::unused::{NO_EFFECT, REPLACED};

#[test]
fn broker_settings_page_is_current() {
    let mut page = Page::new("Broker settings", "node/server/src/kafka_settings/table.rs");
    page.block(
        "`tidelog node` accepts broker settings under their Apache Kafka names, from a properties file or from the \
         command line. A [flag](cli.md#tidelog-node) overrides `--config`, which overrides \
         [the environment](../operate/listeners.md#environment-variables), which overrides `--config-file`. Settings \
         are read once, at startup. DescribeConfigs reports those that are set, but hides the values of secrets and \
         of settings that Kafka does not know.",
    );
    page.block("```sh\ntidelog node --config-file server.properties --config num.partitions=3\n```");

    page.block("## Supported settings");
    page.table(["Setting", "Default", "Description"], SETTINGS.iter().map(setting_row));

    page.block("## The consumer protocol and share groups");
    page.block(
        "A setting that has a `min` and a `max` is the default of a [group config](../use/share-groups.md#group-configs), \
         and must lie between them.",
    );
    page.table(["Setting", "Default", "Description"], GROUP_SETTINGS.iter().map(setting_row));

    page.block("## Security settings");
    page.block(
        "A listener can [override](../operate/listeners.md#settings-for-one-listener) `ssl.*`, `sasl.*` and \
         `connections.max.reauth.ms`. The broker does not start with an unknown or unsupported `ssl.*`, `sasl.*` or \
         `tidelog.*` setting, which includes Kerberos and custom Java classes. It ignores the settings with which a \
         Kafka broker logs in to other brokers.",
    );
    let rows = SECURITY_SETTINGS.iter().map(|it| [code(it.name), it.default.to_owned(), it.doc.to_owned()]);
    page.table(["Setting", "Default", "Description"], rows);

    render_topic_defaults(&mut page);

    page.block("## Rejected settings");
    page.block(
        "The broker does not start with any of these settings, because ignoring them would hide that they have no \
         effect. It also does not start with an invalid value for a setting above.",
    );
    page.table(
        ["Setting", "Error"],
        REJECTIONS.iter().map(|rejection| [rejection.doc.to_owned(), escape(rejection.reason)]),
    );

    render_ignored(&mut page);
    page.check("broker-settings.md");
}

fn setting_row(setting: &Setting) -> [String; 3] {
    let default = match setting.default {
        DefaultValue::Literal(value) => code(value),
        DefaultValue::Described(text) => text.to_owned(),
    };
    let range = match setting.parser {
        Parser::Integer { min, max: i64::MAX, .. } | Parser::BrokerInteger { min, max: i64::MAX, .. } => {
            format!(" At least {min}.")
        }
        Parser::Integer { min, max, .. } | Parser::BrokerInteger { min, max, .. } => format!(" From {min} to {max}."),
        Parser::Custom(_) | Parser::None => String::new(),
    };
    [code(setting.name), default, format!("{}{range}", setting.doc)]
}

fn render_topic_defaults(page: &mut Page) {
    page.block("## Defaults for topic configs");
    page.block(
        "Each of these settings applies to the topics that do not set the corresponding \
         [topic config](topic-configs.md), and has the same default and support. A retention time of 0 is rejected. Of \
         several settings for one config, the one with the smallest unit takes precedence. Except for the settings in \
         hours and minutes, these defaults can also be \
         [changed at runtime](../operate/operations.md#change-topic-defaults-at-runtime).",
    );
    let rows = DEFINITIONS.iter().filter_map(|config| {
        let scaled = SCALED_TOPIC_DEFAULTS.iter().filter(|scaled| scaled.config == config.name);
        let mut settings = vec![code(config.broker_name?)];
        settings.extend(scaled.map(|scaled| format!("{} (in {})", code(scaled.name), scaled.unit.name)));
        Some([code(config.name), settings.join(", ")])
    });
    page.table(["Topic config", "Broker settings"], rows);
}

fn render_ignored(page: &mut Page) {
    page.block("## Unsupported settings");
    page.block(
        "The broker ignores these settings. It warns of any value other than the one that describes its behaviour, and \
         refuses a change at runtime.",
    );
    let rows = unsupported::BROKER_CONFIGS.iter().map(|config| {
        let value = if config.value.is_empty() { "none".to_owned() } else { code(config.value) };
        [code(config.name), value, config.reason.to_owned()]
    });
    let replaced = REPLACED.map(|(start, reason)| [code(&format!("{start}*")), "none".to_owned(), reason.to_owned()]);
    page.table(["Setting", "Value", "Reason"], rows.chain(replaced));

    page.block("## Ignored settings");
    page.block(
        "Kafka's other settings have no effect, and the broker lists them at startup, at level info. A key that Kafka \
         does not have either gets a warning, with the nearest known key. The \
         [settings of an object store](../operate/tiered-storage.md#choose-a-store) are stricter.",
    );
    let rows = NO_EFFECT
        .map(|(why, names)| [names.split_whitespace().map(code).collect::<Vec<_>>().join(", "), why.to_owned()]);
    page.table(["Settings", "Reason"], rows);
}
