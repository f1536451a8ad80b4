//! Prepares the settings that a broker was started with for DescribeConfigs.
//!
//! As in Kafka, a value is hidden unless the setting is known to hold no secret. Hidden values never reach the broker,
//! so they are not in its recordings either.

use std::net::SocketAddr;

use tidelog_broker::broker;
use tidelog_broker::controller::describe::StartupSetting;
use tidelog_service::log_levels::LogLevels;
use tracing::level_filters::LevelFilter;

use super::security_table::{PASSWORD, SECURITY_SETTINGS};
use crate::listeners::BoundListener;
use crate::options::Options;

/// The names of Kafka's broker settings, in sections by type.
const TYPES: &str = include_str!("types.txt");

/// Returns a setting as the broker reports it.
pub(super) fn startup_setting(name: &str, value: &str) -> StartupSetting {
    let is_override = |of: &str| name.starts_with("listener.name.") && name.ends_with(&format!(".{of}"));
    let security = SECURITY_SETTINGS.iter().find(|setting| setting.name == name || is_override(setting.name));
    let code = security.map(|setting| setting.type_code).or_else(|| type_code(name));
    StartupSetting::new(code.filter(|code| *code != PASSWORD).map(|_| value.to_owned()), code.unwrap_or(0))
}

/// Adds what only the node knows to the broker's options, for DescribeConfigs: the log level, and the addresses
/// unless a startup setting has them. `clients` and `peers` are the addresses that were bound.
pub(crate) fn describe_node(
    node: &Options,
    options: &mut broker::Settings,
    clients: &[BoundListener],
    peers: Option<SocketAddr>,
) {
    let bound = |BoundListener { options, address, .. }: &BoundListener| {
        let host = options.listen.rsplit_once(':').map_or("", |(host, _)| host);
        format!("{}://{host}:{}", options.name, address.port())
    };
    let advertised = |listener: &BoundListener| format!("{}://{}", listener.options.name, listener.advertised);
    let join = |item: fn(&BoundListener) -> String| clients.iter().map(item).collect::<Vec<_>>().join(",");
    let controller = peers.map(|address| format!(",CONTROLLER://{address}")).unwrap_or_default();
    let listeners = ("listeners", join(bound) + &controller);
    // The broker itself describes a single plaintext listener.
    let advertised = (!options.listeners.is_empty()).then(|| ("advertised.listeners", join(advertised)));
    let voters = node.cluster.as_ref().map(|cluster| ("controller.quorum.voters", cluster.to_string()));
    for (name, value) in voters.into_iter().chain([listeners]).chain(advertised) {
        options.startup_settings.entry(name.to_owned()).or_insert_with(|| startup_setting(name, &value));
    }
    let levels = LogLevels::current().map(|levels| levels.for_broker());
    options.log_level = Some(levels.unwrap_or_else(|| LevelFilter::current().to_string().to_uppercase()));
}

/// Returns the names of Kafka's broker settings that hold no secret.
pub(super) fn kafka_names() -> Vec<&'static str> {
    TYPES.lines().filter(|line| !line.starts_with(['#', '['])).flat_map(str::split_whitespace).collect()
}

fn type_code(name: &str) -> Option<i8> {
    TYPES.split("\n[").skip(1).find_map(|section| {
        let (code, _) = section.split_once(']')?;
        section.lines().skip(1).flat_map(str::split_whitespace).find(|known| *known == name)?;
        code.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use tidelog_broker::controller::configs::DEFINITIONS;

    use super::super::table::{SCALED_TOPIC_DEFAULTS, SETTINGS};
    use super::*;

    #[test]
    fn only_settings_known_to_hold_no_secret_keep_their_value() {
        assert_eq!(startup_setting("num.io.threads", "8"), StartupSetting::new(Some("8".to_owned()), 3));
        assert_eq!(startup_setting("listener.name.a.ssl.key.password", "1"), StartupSetting::new(None, PASSWORD));
        for name in ["delegation.token.secret.key", "my.plugin.pin", "#", "INT", ""] {
            assert_eq!(startup_setting(name, "1234"), StartupSetting::new(None, 0), "{name}");
        }
    }

    #[test]
    fn every_supported_setting_has_kafkas_type() {
        let names = SETTINGS.iter().map(|it| it.name).chain(SCALED_TOPIC_DEFAULTS.iter().map(|it| it.name));
        assert_eq!(names.filter(|name| type_code(name).is_none()).collect::<Vec<_>>(), [""; 0]);
        for (config, name) in DEFINITIONS.iter().filter_map(|config| Some((config, config.broker_name?))) {
            assert_eq!(type_code(name), Some(config.kind.code()), "{name}");
        }
    }
}
