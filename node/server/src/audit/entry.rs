//! The contents of a line of the audit log.

use std::borrow::Cow;
use std::net::IpAddr;

use serde::Serialize;
use tidelog_broker::security::AuditRecord;
use tidelog_protocol::kafka::ErrorCode;

/// The most bytes that are logged of a text that a client chose.
const TEXT_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    #[default]
    Login,
    LoginFailed,
    Denied,
    Change,
}

/// An event without its time. Empty fields are not written.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize)]
pub(crate) struct Entry {
    pub(super) event: Kind,
    #[serde(skip_serializing_if = "str::is_empty")]
    principal: String,
    address: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    listener: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    mechanism: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    api: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    operation: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    resource_type: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    resource: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    detail: String,
    result: Cow<'static, str>,
}

impl Entry {
    /// A successful login.
    pub(crate) fn login(listener: &str, address: IpAddr, principal: &str, mechanism: &'static str) -> Self {
        let (listener, address) = (listener.to_owned(), address.to_string());
        Self { principal: clip(principal), address, listener, mechanism, result: "OK".into(), ..Self::default() }
    }

    /// Turns a login into one that failed.
    pub(crate) fn failed(self, reason: &str) -> Self {
        Self { event: Kind::LoginFailed, detail: clip(reason), result: "AUTHENTICATION_FAILED".into(), ..self }
    }

    /// A change that a service reported.
    pub(crate) fn change(principal: &str, address: IpAddr, api: &str, result: &str) -> Self {
        Self {
            event: Kind::Change,
            principal: clip(principal),
            address: address.to_string(),
            api: api.to_owned(),
            result: result.to_owned().into(),
            ..Self::default()
        }
    }

    /// Says what a change was.
    pub(crate) fn of(self, operation: &'static str, resource_type: &'static str, resource: &str, detail: &str) -> Self {
        Self { operation, resource_type, resource: clip(resource), detail: clip(detail), ..self }
    }

    /// Turns a change into one that was denied.
    pub(crate) fn denied(self) -> Self {
        Self { event: Kind::Denied, ..self }
    }

    /// A denial or a change that the broker reported.
    pub(crate) fn request(record: &AuditRecord) -> Self {
        Self {
            event: if record.denied { Kind::Denied } else { Kind::Change },
            principal: clip(&record.principal),
            address: record.address.clone(),
            api: format!("{:?}", record.api),
            operation: record.operation.name(),
            resource_type: record.resource_type.name(),
            resource: clip(&record.resource),
            detail: clip(&record.detail),
            result: if record.result == ErrorCode::None { "OK" } else { record.result.name() }.into(),
            ..Self::default()
        }
    }
}

/// Shortens a client's text for a log.
pub(crate) fn clip(text: &str) -> String {
    match text.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
