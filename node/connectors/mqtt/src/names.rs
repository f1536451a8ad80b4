//! Checks strings and topic filters against the rules of MQTT.

/// Returns whether every server accepts the text as a string. It may disconnect for others (MQTT 5, section 1.5.4).
pub(crate) fn is_valid_string(text: &str) -> bool {
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    (1..=usize::from(u16::MAX)).contains(&text.len()) && !text.chars().any(|c| c.is_control() || is_noncharacter(c))
}

pub(crate) fn is_valid_filter(filter: &str) -> bool {
    is_valid_string(filter)
        && match filter.strip_prefix("$share/").map(|rest| rest.split_once('/')) {
            None => rumqttc::valid_filter(filter),
            Some(Some((group, rest))) => {
                !group.is_empty() && rumqttc::valid_topic(group) && rumqttc::valid_filter(rest)
            }
            Some(None) => false,
        }
}
