//! Checks strings and topic filters against the rules of MQTT.

/// Returns whether every server accepts the text as a string. It may disconnect for others (MQTT 5, section 1.5.4).
pub(crate) fn is_valid_string(text: &str) -> bool {
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    (1..=usize::from(u16::MAX)).contains(&text.len()) && !text.chars().any(|c| c.is_control() || is_noncharacter(c))
}

/// Returns the ordinary filter within that of a shared subscription.
pub(crate) fn unshared(filter: &str) -> Option<&str> {
    Some(filter.strip_prefix("$share/")?.split_once('/')?.1)
}

/// Returns whether an ordinary filter matches a topic. That of `rumqttc` panics unless the topic starts with ASCII.
pub(crate) fn matches(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    let is_prefix =
        filter.split('/').all(|it| it == "#" || levels.next().is_some_and(|level| it == "+" || it == level));
    is_prefix && (filter.ends_with('#') || levels.next().is_none())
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
