//! DescribeClientQuotas and AlterClientQuotas (KIP-546). The codec carries each rate as the bits of an `f64`.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::security::AclOperation;

use super::{Alteration, error_fields, invalid};
use crate::collections::group_by_key;
use crate::controller::image::Rejection;
use crate::kafka::messages::*;
use crate::kafka::{ErrorCode, ResponseBody};
use crate::requests::audit::{self, CLUSTER};
use crate::requests::{Caller, Cx};
use crate::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaType};
use crate::security::state::SecurityChange;
use crate::security::{NAME_BYTES_MAX, SecurityOutcome};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// Values of `match_type`.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

fn entity_data(entity: &QuotaEntity) -> Vec<EntityData> {
    let part = |(entity_type, name): (&str, &EntityName)| {
        let entity_name = match name {
            EntityName::Absent => return None,
            EntityName::Default => None,
            EntityName::Named(name) => Some(name.clone()),
        };
        Some(EntityData { entity_type: entity_type.to_owned(), entity_name })
    };
    [(USER, &entity.user), (CLIENT_ID, &entity.client)].into_iter().filter_map(part).collect()
}

fn validate_filter(components: &[ComponentData]) -> Result<(), Rejection> {
    let mut types = BTreeSet::new();
    for ComponentData { entity_type, match_type, match_name } in components {
        if entity_type.is_empty() {
            return Err(invalid("The entity type must not be empty."));
        }
        if ![USER, CLIENT_ID, IP].contains(&entity_type.as_str()) {
            return Err(Rejection::new(
                ErrorCode::UnsupportedVersion,
                "Unknown entity type: must be user, client-id or ip.",
            ));
        }
        if !types.insert(entity_type.as_str()) {
            return Err(invalid(format!("The filter has more than one {entity_type}.")));
        }
        if !matches!((*match_type, match_name), (EXACT, Some(_)) | (DEFAULT | ANY, None)) {
            return Err(invalid("The match type must be 0 with a name, or 1 or 2 without one."));
        }
    }
    if types.contains(IP) && types.len() > 1 {
        return Err(invalid("A filter cannot combine an ip with a user or a client-id."));
    }
    Ok(())
}

pub(in crate::requests) fn describe(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeClientQuotasRequest) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let matches = |entry: &EntryData| {
        let has = |wanted: &ComponentData| {
            let part = entry.entity.iter().find(|part| part.entity_type == wanted.entity_type);
            part.is_some_and(|part| wanted.match_type == ANY || part.entity_name == wanted.match_name)
        };
        request.components.iter().all(has) && (!request.strict || entry.entity.len() == request.components.len())
    };
    let entries = validate_filter(&request.components).map(|()| {
        let values = image.security().quotas.iter().map(|((entity, kind), rate)| {
            let value = (*rate as f64).to_bits().cast_signed();
            (entity, ValueData { key: kind.key().to_owned(), value })
        });
        group_by_key(values)
            .into_iter()
            .map(|(entity, values)| EntryData { entity: entity_data(entity), values })
            .filter(matches)
            .collect()
    });
    let (error_code, error_message) = error_fields(entries.as_ref());
    cx.respond(
        caller,
        DescribeClientQuotasResponse { error_code, error_message, entries: entries.ok(), throttle_time_ms: 0 },
    );
}

fn parse_entity(parts: &[EntityData]) -> Result<QuotaEntity, Rejection> {
    let mut entity = QuotaEntity::default();
    for EntityData { entity_type, entity_name } in parts {
        let slot = match entity_type.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client,
            IP => return Err(invalid("tidelog has no quotas by IP address. Use max.connections.per.ip instead.")),
            _ => return Err(invalid("Unknown entity type: must be user or client-id.")),
        };
        if *slot != EntityName::Absent {
            return Err(invalid(format!("The entity has more than one {entity_type}.")));
        }
        if entity_name.as_ref().is_some_and(|name| name.is_empty() || name.len() > NAME_BYTES_MAX) {
            return Err(invalid(format!("A {entity_type} must have 1 to {NAME_BYTES_MAX} bytes.")));
        }
        *slot = entity_name.clone().map_or(EntityName::Default, EntityName::Named);
    }
    if parts.is_empty() { Err(invalid("The entity needs a user or a client-id.")) } else { Ok(entity) }
}

fn parse_changes(entity: &QuotaEntity, operations: &[ClientQuotaOperation]) -> Result<Vec<QuotaChange>, Rejection> {
    let mut changes: Vec<QuotaChange> = Vec::new();
    for operation in operations {
        let Some(kind) = QuotaType::ALL.into_iter().find(|kind| kind.key() == operation.key) else {
            // Tools remove every kind of quota that a user is not configured to have.
            if operation.remove {
                continue;
            }
            return Err(invalid("tidelog supports only the quotas producer_byte_rate and consumer_byte_rate."));
        };
        if changes.iter().any(|change| change.kind == kind) {
            return Err(invalid(format!("The request changes {} more than once.", kind.key())));
        }
        let value = f64::from_bits(operation.value.cast_unsigned());
        let is_valid = (1.0..=i64::MAX as f64).contains(&value) && value.fract() == 0.0;
        if !operation.remove && !is_valid {
            return Err(invalid(format!("Invalid value {value} for {}: must be a positive integer.", kind.key())));
        }
        changes.push(QuotaChange {
            entity: entity.clone(),
            kind,
            rate: if operation.remove { 0 } else { value as u64 },
        });
    }
    Ok(changes)
}

#[derive(Debug)]
struct Entry {
    entity: Vec<EntityData>,
    changes: Result<Vec<QuotaChange>, Rejection>,
}

#[derive(Debug)]
pub(in crate::requests) struct Changes {
    entries: Vec<Entry>,
    validate_only: bool,
}

impl Changes {
    pub(in crate::requests) fn new(request: AlterClientQuotasRequest) -> Self {
        let (mut entries, mut positions) = (Vec::<Entry>::new(), BTreeMap::new());
        for item in request.entries {
            let entity = parse_entity(&item.entity);
            let first = entity.clone().map(|entity| *positions.entry(entity).or_insert(entries.len()));
            match first.ok().and_then(|first| entries.get_mut(first)) {
                Some(earlier) => earlier.changes = Err(invalid("The request lists this entity more than once.")),
                None => entries
                    .push(Entry { changes: entity.and_then(|it| parse_changes(&it, &item.ops)), entity: item.entity }),
            }
        }
        Self { entries, validate_only: request.validate_only }
    }
}

impl Alteration for Changes {
    fn change(&self) -> SecurityChange {
        let quotas = self.entries.iter().flat_map(|entry| &entry.changes).flatten().cloned().collect();
        SecurityChange { quotas, ..SecurityChange::default() }
    }

    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn response(&self, cx: &mut Cx<'_>, caller: &Caller, result: Result<&SecurityOutcome, &Rejection>) -> ResponseBody {
        let mut response = AlterClientQuotasResponse::default();
        for Entry { entity, changes } in &self.entries {
            let (error_code, error_message) = error_fields(changes.as_ref().and(result));
            for change in changes.iter().flatten().filter(|_| !self.validate_only) {
                audit::changed(
                    cx,
                    caller,
                    AclOperation::AlterConfigs,
                    CLUSTER,
                    &audit_text(entity, change),
                    error_code,
                );
            }
            response.entries.push(ClientQuotaAlterationResult { entity: entity.clone(), error_code, error_message });
        }
        response.into()
    }
}

fn audit_text(entity: &[EntityData], change: &QuotaChange) -> String {
    let part = |it: &EntityData| format!("{} {}", it.entity_type, it.entity_name.as_deref().unwrap_or("<default>"));
    let (entity, key) = (entity.iter().map(part).collect::<Vec<_>>().join(" and "), change.kind.key());
    match change.rate {
        0 => format!("remove {key} of {entity}"),
        rate => format!("set {key} of {entity} to {rate}"),
    }
}
