//! The configured byte-rate quotas, and which of them applies to a client (KIP-55).

use std::collections::BTreeMap;

/// The traffic that a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum QuotaType {
    Produce,
    Fetch,
}

impl QuotaType {
    pub(crate) const ALL: [Self; 2] = [Self::Produce, Self::Fetch];

    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
        }
    }
}

/// The user or the client id of a quota entity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum EntityName {
    /// The entity has no such part, so clients that differ in it share the quota.
    #[default]
    Absent,
    /// Each name gets a quota of its own.
    Default,
    Named(String),
}

/// The clients that a quota applies to. At least one part is present.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct QuotaEntity {
    pub(crate) user: EntityName,
    pub(crate) client: EntityName,
}

/// Sets a quota to `rate` bytes per second, or removes it if `rate` is zero.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct QuotaChange {
    pub(crate) entity: QuotaEntity,
    pub(crate) kind: QuotaType,
    pub(crate) rate: u64,
}

/// Bytes per second on each broker. No rate is zero.
pub(crate) type Quotas = BTreeMap<(QuotaEntity, QuotaType), u64>;

/// Returns the most specific quota of a client. A user outranks a client id, and a name outranks a default.
pub(crate) fn applicable<'a>(
    quotas: &'a Quotas,
    kind: QuotaType,
    user: &str,
    client: &str,
) -> Option<(&'a QuotaEntity, u64)> {
    if quotas.is_empty() {
        return None;
    }
    let ranked = |name: &str| [EntityName::Named(name.to_owned()), EntityName::Default, EntityName::Absent];
    let mut key = (QuotaEntity::default(), kind);
    for user in ranked(user) {
        key.0.user = user;
        for client in ranked(client) {
            key.0.client = client;
            if let Some(((entity, _), rate)) = quotas.get_key_value(&key) {
                return Some((entity, *rate));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::EntityName::{Absent, Default, Named};
    use super::*;

    #[test]
    fn quotas_apply_in_kafkas_order_of_precedence() {
        let (user, client) = (|| Named("u".to_owned()), || Named("c".to_owned()));
        let order = [
            (user(), client()),
            (user(), Default),
            (user(), Absent),
            (Default, client()),
            (Default, Default),
            (Default, Absent),
            (Absent, client()),
            (Absent, Default),
        ];
        let keys = order.map(|(user, client)| (QuotaEntity { user, client }, QuotaType::Produce));
        let mut quotas: Quotas = keys.iter().cloned().zip(1..).collect();
        assert_eq!(applicable(&quotas, QuotaType::Fetch, "u", "c"), None);
        for (key, rate) in keys.iter().zip(1..) {
            assert_eq!(applicable(&quotas, QuotaType::Produce, "u", "c"), Some((&key.0, rate)));
            quotas.remove(key);
        }
    }
}
