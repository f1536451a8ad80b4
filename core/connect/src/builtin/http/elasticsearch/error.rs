//! Interprets the errors of Elasticsearch and OpenSearch.
//!
//! The status code does not tell who is at fault: both a bad document and a missing pipeline give 400, and both wrong
//! credentials and a temporary block give 403. Only errors that are known to concern the document are blamed on it.

use serde_json::Value as Json;

use crate::builtin::http::destination::{Failure, with_cause};
use tidelog_rest::Response;

/// Error types that end without any change to the connector, the documents or the credentials.
const TEMPORARY: [&str; 2] = ["cluster_block_exception", "index_closed_exception"];
/// Error types that the content of a document causes.
const MALFORMED: [&str; 8] = [
    "document_parsing_exception",
    "mapper_parsing_exception",
    "mapper_exception",
    "strict_dynamic_mapping_exception",
    "not_x_content_exception",
    "x_content_parse_exception",
    "json_parse_exception",
    "stream_constraints_exception",
];
/// Parts of the reasons with which an `illegal_argument_exception` reports the content of a document.
const MALFORMED_REASONS: [&str; 9] = [
    "cannot be changed from type",
    "can't merge a non object mapping",
    "of different type",
    "limit of total fields",
    "limit of mapping depth",
    "immense term",
    "is too large, must be",
    "field name cannot",
    "object field ",
];
/// Parts of the reasons that point to a broken template, a missing pipeline or a data stream, in any error type.
const SETUP_REASONS: [&str; 7] = [
    "failed to parse mapping",
    "failed to find type parsed",
    "has not been configured in mappings",
    "no handler for type",
    "pipeline with id",
    "non-existent pipeline",
    "op_type of create",
];

/// The cause of an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Document,
    /// The cluster recovers by itself.
    Temporary,
    /// The index, its template or pipeline, or the credentials.
    Setup,
    /// Either the document or the setup.
    Unknown,
}

/// An error status with the server's explanation.
#[derive(Debug)]
pub(super) struct ServerError {
    pub(super) status: u16,
    /// The type of the outermost error.
    pub(super) kind: String,
    /// The types and reasons of all nested errors.
    cause: String,
}

impl ServerError {
    /// Reads the `error` field of a response or of a bulk item.
    pub(super) fn new(status: u16, error: &Json) -> Self {
        let chain = std::iter::successors(Some(error), |error| error.get("caused_by"));
        let mut causes: Vec<String> = Vec::new();
        for error in chain.chain(error["root_cause"].as_array().into_iter().flatten()) {
            let parts = [error.as_str(), error["type"].as_str(), error["reason"].as_str()];
            let text = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
            if !causes.contains(&text) {
                causes.push(text);
            }
        }
        Self { status, kind: error["type"].as_str().unwrap_or_default().to_owned(), cause: causes.join("; caused by ") }
    }

    /// Reads a response, which may also come from a proxy.
    pub(super) fn of_response(response: &Response) -> Self {
        let body: Json = serde_json::from_slice(&response.body).unwrap_or_default();
        let error = Self::new(response.code, &body["error"]);
        if error.cause.is_empty() {
            return Self { cause: String::from_utf8_lossy(&response.body).into_owned(), ..error };
        }
        error
    }

    /// Returns whether the explanation contains any of `parts`, which are in lower case.
    pub(super) fn mentions(&self, parts: &[&str]) -> bool {
        let cause = self.cause.to_lowercase();
        parts.iter().any(|part| cause.contains(part))
    }

    pub(super) fn fault(&self) -> Fault {
        // A reason may quote the document, which must not be able to influence the result.
        let cause = self.cause.to_lowercase();
        let unquoted = cause.split("preview of field's value").next().unwrap_or_default();
        let mentions = |parts: &[&str]| parts.iter().any(|part| unquoted.contains(part));
        match (self.kind.as_str(), self.status) {
            (kind, _) if TEMPORARY.contains(&kind) => Fault::Temporary,
            (_, 408 | 429 | 502..=504) => Fault::Temporary,
            _ if mentions(&SETUP_REASONS) => Fault::Setup,
            (kind, _) if MALFORMED.contains(&kind) => Fault::Document,
            ("illegal_argument_exception", _) if mentions(&MALFORMED_REASONS) => Fault::Document,
            ("illegal_argument_exception" | "parse_exception" | "script_exception", _) => Fault::Unknown,
            (_, 409 | 500..) => Fault::Temporary,
            _ => Fault::Setup,
        }
    }

    /// Returns the document's current version, if this is a version conflict that names it.
    pub(super) fn current_version(&self) -> Option<i64> {
        // The document id comes first, and may contain anything.
        let (_, rest) = self.cause.rsplit_once("current version [")?;
        rest.split_once(']')?.0.parse().ok()
    }

    pub(super) fn message(&self) -> String {
        format!("the cluster returned {}", with_cause(self.status, &self.cause))
    }

    /// Classifies the error of a whole request.
    pub(super) fn failure(&self) -> Failure {
        match self.fault() {
            Fault::Temporary if self.status != 409 => Failure::Unavailable(self.message()),
            _ => Failure::of_status(self.status, &self.cause),
        }
    }
}
