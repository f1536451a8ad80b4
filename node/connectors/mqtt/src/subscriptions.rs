//! Makes the subscriptions of a session match the config.
//!
//! A task subscribes on every connection: a session that the server has kept may come from a task that died before it
//! subscribed. MQTT cannot list subscriptions, so the task stores its filters as its source offset, and unsubscribes
//! from those that have left the config.

use std::collections::{BTreeMap, BTreeSet};

use rumqttc::QoS;
use tidelog_sdk::{Error, Json, Result, json};

use crate::names::{is_valid_filter, matches, unshared};
use crate::outgoing;
use crate::reason::Reason;
use crate::settings::Version;

/// Whether the server has shared subscriptions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    Supported,
    Unsupported,
    /// MQTT 3.1.1 does not say. A server without them takes the filter for an ordinary one, which matches nothing.
    Unknown,
}

pub(crate) struct Subscriptions {
    wanted: BTreeSet<String>,
    qos: QoS,
    /// A shared filter, while it is unknown whether the server supports it.
    unproven: Option<String>,
    /// The filter of each request that has no response yet, by packet id.
    pending: BTreeMap<u16, String>,
}

impl Subscriptions {
    /// All tasks take a shared subscription. Only the first takes the others, because each subscriber gets a copy, and
    /// because a filter that moved to another task would leave its backlog behind.
    ///
    /// A server without shared subscriptions must not get such a filter (MQTT 5, section 3.2.2.3.13), so the first task
    /// takes the ordinary one within it.
    pub(crate) fn new(filters: &[String], qos: QoS, task: u32, stored: Option<&Json>, sharing: Sharing) -> Self {
        let is_allowed = |filter: &str| sharing != Sharing::Unsupported || unshared(filter).is_none();
        let usable = filters.iter().filter_map(|it| if is_allowed(it) { Some(it.as_str()) } else { unshared(it) });
        let wanted: BTreeSet<_> = usable.filter(|it| task == 0 || unshared(it).is_some()).map(str::to_owned).collect();
        let stored = stored.and_then(|offset| offset["filters"].as_str()).unwrap_or_default();
        let removed = stored.split(',').filter(|it| is_valid_filter(it) && is_allowed(it) && !wanted.contains(*it));
        // Subscribing first leaves no gap if a new filter replaces one that it overlaps.
        let pending = (1..=u16::MAX).zip(wanted.iter().cloned().chain(removed.map(str::to_owned))).collect();
        let unproven = wanted.iter().find(|it| sharing == Sharing::Unknown && unshared(it).is_some()).cloned();
        Self { wanted, qos, unproven, pending }
    }

    /// Encodes one request for each filter, because some servers limit the filters in a packet.
    pub(crate) fn requests(&self, version: Version) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for (&id, filter) in &self.pending {
            bytes.extend(match self.wanted.contains(filter) {
                true => outgoing::subscribe(version, id, filter, self.qos)?,
                false => outgoing::unsubscribe(version, id, filter)?,
            });
        }
        Ok(bytes)
    }

    /// Handles a SUBACK or an UNSUBACK.
    pub(crate) fn on_response(&mut self, id: u16, reason: Reason) -> Result<()> {
        let Some(filter) = self.pending.remove(&id) else { return Ok(()) };
        match (self.wanted.contains(&filter), reason.is_success()) {
            (true, false) => Err(reason.error(format!("the subscription to {filter:?} was refused"))),
            (true, true) if reason.0 == 0 && self.qos != QoS::AtMostOnce => Err(Error::config(format!(
                "the subscription to {filter:?} got only QoS 0, which can lose messages: set mqtt.qos=0 to accept that"
            ))),
            (false, false) => {
                tidelog_sdk::warn(format!("cannot unsubscribe from {filter:?}: {reason}"));
                Ok(())
            }
            (_, true) => Ok(()),
        }
    }

    /// Returns whether the message is the first to show that the server has shared subscriptions.
    pub(crate) fn on_message(&mut self, topic: &str) -> bool {
        let is_proof = self.unproven.is_some() && !self.wanted.iter().any(|filter| matches(filter, topic));
        if is_proof {
            self.unproven = None;
        }
        is_proof
    }

    pub(crate) fn warning(&self) -> Option<String> {
        self.unproven.as_ref().map(|shared| {
            format!(
                "no message has arrived for {shared} yet, and MQTT 3.1.1 does not say whether the server has shared \
                 subscriptions: if it has none, remove $share/GROUP/ from mqtt.topics"
            )
        })
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the filters that the session may have.
    pub(crate) fn offset(&self) -> Json {
        let filters: BTreeSet<_> = self.wanted.iter().chain(self.pending.values()).map(String::as_str).collect();
        json!({"filters": Vec::from_iter(filters).join(",")})
    }

    pub(crate) fn status(&self) -> String {
        match Vec::from_iter(self.wanted.iter().map(String::as_str)).join(", ") {
            filters if filters.is_empty() => "idle: only shared subscriptions use more than one task".to_owned(),
            filters => format!("subscribed to {filters}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_filter_is_stored_until_the_server_has_unsubscribed_it() {
        let mut subscriptions = Subscriptions::new(
            &["b".into()],
            QoS::ExactlyOnce,
            0,
            Some(&json!({"filters": "a,b"})),
            Sharing::Supported,
        );
        subscriptions.on_response(1, Reason(1)).unwrap();
        assert_eq!((subscriptions.is_waiting(), subscriptions.offset()), (true, json!({"filters": "a,b"})));
        subscriptions.on_response(2, Reason(0)).unwrap();
        assert_eq!((subscriptions.is_waiting(), subscriptions.offset()), (false, json!({"filters": "b"})));
    }

    #[test]
    fn server_without_shared_subscriptions_gets_the_ordinary_filter_from_the_first_task() {
        let stored = json!({"filters": "$share/g/a"});
        let new = |task| {
            Subscriptions::new(&["$share/g/a".into()], QoS::AtLeastOnce, task, Some(&stored), Sharing::Unsupported)
        };
        assert_eq!([new(0).offset(), new(1).offset()], [json!({"filters": "a"}), json!({"filters": ""})]);
    }

    #[test]
    fn only_a_message_of_no_ordinary_filter_shows_that_sharing_works() {
        let filters = ["a/+", "é/#", "$share/g/#"].map(str::to_owned);
        let mut subscriptions = Subscriptions::new(&filters, QoS::AtLeastOnce, 0, None, Sharing::Unknown);
        assert_eq!(["a/b", "é", "é/b/c", "a/b/c"].map(|it| subscriptions.on_message(it)), [false, false, false, true]);
        assert_eq!(subscriptions.warning(), None);
    }

    #[test]
    fn filters_are_validated() {
        assert!(["#", "a/+/b", "$SYS/#", "$share/g/a/#"].into_iter().all(is_valid_filter));
        assert!(!["", "a/#/b", "a+", "a\0", "$share/g", "$share//a", "$share/+/a"].into_iter().any(is_valid_filter));
    }
}
