//! Prepares the settings that a broker was started with for DescribeConfigs.
//!
//! As in Kafka, a value is hidden unless the setting is known to hold no secret. Hidden values never reach the broker,
//! so they are not in its recordings either.

use tidelog_core::controller::describe::StartupSetting;

/// The names of Kafka's broker settings, in sections by type.
const TYPES: &str = include_str!("types.txt");

/// Returns a setting as the broker reports it.
pub(crate) fn startup_setting(name: &str, value: &str) -> StartupSetting {
    let code = type_code(name);
    StartupSetting::new(code.map(|_| value.to_owned()), code.unwrap_or(0))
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
    use tidelog_core::controller::configs::DEFINITIONS;

    use super::super::table::{SCALED_TOPIC_DEFAULTS, SETTINGS};
    use super::*;

    #[test]
    fn only_settings_known_to_hold_no_secret_keep_their_value() {
        assert_eq!(startup_setting("num.io.threads", "8"), StartupSetting::new(Some("8".to_owned()), 3));
        for name in ["delegation.token.secret.key", "ssl.key.password", "my.plugin.pin", "#", "INT", ""] {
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
