//! Parses an HTTP request into a call, and tells which right it needs.

use percent_encoding::percent_decode_str;
use serde_json::Value as Json;
use tidelog_rest::service::{Request, Response};
use tidelog_schemas::limits::SCHEMA_BYTES_MAX;

use crate::response::{Outcome, code};
use crate::subject::{self, ANY_CONTEXT, DEFAULT_CONTEXT};

/// The size of a request's body. Escapes make a schema larger than its text.
pub const BODY_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX;
const SUBJECT_BYTES_MAX: usize = 4_096;
/// Only if this header is `true` do responses have the members that older clients do not know, such as `guid`.
pub const NEW_MEMBERS_HEADER: &str = "confluent-accept-unknown-properties";

/// The permission that a caller needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right<'a> {
    /// Any user may read.
    Read,
    /// Write on this topic, or on the registry's topic.
    WriteTopic(&'a str),
    /// Write on the registry's topic.
    WriteRegistry,
}

/// Describes a call that changes the registry, for the audit log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change<'a> {
    /// Such as `RegisterSchema`.
    pub name: &'static str,
    /// The subject or context, which is empty for the defaults.
    pub subject: &'a str,
}

/// A version number, or `None` for the latest version.
pub(crate) type Selector = Option<i32>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Whole,
    Text,
    Subjects,
    Versions,
    Ids,
    Referrers,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Endpoint {
    Root,
    Types,
    ServerId,
    ServerVersion,
    Schemas,
    ById(i32, Part),
    ByGuid(String, Part),
    Subjects,
    Contexts,
    DeleteContext,
    Lookup,
    ByMetadata,
    Versions,
    Version(Selector, Part),
    Register,
    /// Against one version, or against those that the compatibility level selects.
    Check(Option<Selector>),
    DeleteSubject,
    DeleteVersion(Selector),
    GetConfig,
    SetConfig,
    DeleteConfig,
    GetMode,
    SetMode,
    DeleteMode,
}

/// A valid request.
#[derive(Clone, Debug)]
pub struct Call {
    pub(crate) endpoint: Endpoint,
    /// The subject or scope in the path, or else in the query.
    pub(crate) subject: String,
    /// The context of a path that starts with `/contexts/NAME`.
    context: Option<String>,
    query: Vec<(String, String)>,
    pub(crate) body: Json,
    pub(crate) accepts_new_members: bool,
    /// Whether a registration may add a version.
    pub(crate) may_add: bool,
}

impl Call {
    /// Parses a request, or returns the response to an invalid one.
    pub fn parse(request: &Request) -> Result<Self, Response> {
        let segments =
            request.path().split('/').filter(|it| !it.is_empty()).map(decode).collect::<Outcome<Vec<_>>>()?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let (context, segments) = match &segments[..] {
            ["contexts", context, rest @ ..] if !rest.is_empty() => (Some(context_name(context)), rest),
            all => (None, all),
        };
        let method = if request.method == "HEAD" { "GET" } else { request.method.as_str() };
        let Some((endpoint, subject)) = route(method, segments)? else {
            let is_known = ["GET", "POST", "PUT", "DELETE"].iter().any(|it| !matches!(route(it, segments), Ok(None)));
            let (code, text) = if is_known { (405, "Method Not Allowed") } else { (404, "Not Found") };
            return Err(Response::error(code, format!("HTTP {code} {text}")));
        };
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decode(name)?, decode(&value.replace('+', " "))?))
        };
        let query: Vec<(String, String)> = request.query().split('&').map(pair).collect::<Outcome<_>>()?;
        let in_query = query.iter().find(|(name, _)| name == "subject").map(|(_, value)| value.as_str());
        let subject = match endpoint {
            Endpoint::DeleteContext => subject::join(&context_name(subject), ""),
            Endpoint::ById(..) => {
                subject::qualify(in_query.unwrap_or(""), context.as_deref().unwrap_or(DEFAULT_CONTEXT))
            }
            _ => subject::qualify(subject, context.as_deref().unwrap_or(DEFAULT_CONTEXT)),
        };
        let body = if matches!(method, "POST" | "PUT") { parse_body(&request.body)? } else { Json::Null };
        let accepts_new_members = request.header(NEW_MEMBERS_HEADER).eq_ignore_ascii_case("true");
        let call = Self { endpoint, subject, context, query, body, accepts_new_members, may_add: true };
        call.validate_subject()?;
        call.validate_query()?;
        Ok(call)
    }

    fn validate_query(&self) -> Outcome<()> {
        for (name, least) in [("offset", 0), ("limit", i64::MIN)] {
            let is_valid = |value: &str| value.is_empty() || value.parse::<i64>().is_ok_and(|number| number >= least);
            if let Some(value) = self.parameters(name).find(|value| !is_valid(value)) {
                return Err(Response::error(400, format!("Invalid {name} '{value:.40}': use a number from 0.")));
            }
        }
        if self.endpoint == Endpoint::ByMetadata && self.parameters("key").count() != self.parameters("value").count() {
            return Err(Response::error(400, "The query needs one value for each key."));
        }
        Ok(())
    }

    /// Turns a registration into a call that needs no right: it succeeds only if the subject already has the schema.
    /// Serializers register each import of their schema, even one that an administrator has registered for them.
    pub fn without_change(self) -> Option<Self> {
        (self.endpoint == Endpoint::Register).then_some(Self { may_add: false, ..self })
    }

    fn validate_subject(&self) -> Outcome<()> {
        let (context, name) = subject::split(&self.subject);
        let is_invalid = match self.endpoint {
            Endpoint::Register => matches!(name, "" | "*") || subject::join(context, "") == subject::GLOBAL_SCOPE,
            Endpoint::SetConfig | Endpoint::SetMode => false,
            _ => return Ok(()),
        };
        let is_reserved = matches!(name, "__GLOBAL" | "__EMPTY") || name.starts_with(ANY_CONTEXT);
        if is_invalid
            || is_reserved
            || self.subject.len() > SUBJECT_BYTES_MAX
            || self.subject.contains(char::is_control)
        {
            let rule = format!("must have 1 to {SUBJECT_BYTES_MAX} bytes, no control characters, and no reserved name");
            return Err(Response::error(code::INVALID_SUBJECT, format!("The subject is not valid: it {rule}.")));
        }
        Ok(())
    }

    /// Returns what the call changes, unless it only reads.
    pub fn change(&self) -> Option<Change<'_>> {
        let name = match self.endpoint {
            Endpoint::Register if self.may_add => "RegisterSchema",
            Endpoint::DeleteSubject => "DeleteSubject",
            Endpoint::DeleteVersion(_) => "DeleteSchemaVersion",
            Endpoint::DeleteContext => "DeleteSchemaContext",
            Endpoint::SetConfig | Endpoint::DeleteConfig => "AlterSchemaConfig",
            Endpoint::SetMode | Endpoint::DeleteMode => "AlterSchemaMode",
            _ => return None,
        };
        Some(Change { name, subject: &self.subject })
    }

    /// Returns the right that the caller needs. A topic's producers may register under its two subjects, but they may
    /// not choose an id or skip the compatibility check.
    pub fn right(&self) -> Right<'_> {
        let topic = self.subject.strip_suffix("-value").or_else(|| self.subject.strip_suffix("-key"));
        let is_plain = self.endpoint == Endpoint::Register
            && self.body["id"].as_i64().is_none_or(|id| id < 0)
            && !self.flag("force");
        match topic {
            _ if self.change().is_none() => Right::Read,
            Some(topic) if is_plain && subject::context_of(topic) == DEFAULT_CONTEXT => Right::WriteTopic(topic),
            _ => Right::WriteRegistry,
        }
    }

    /// Returns whether the registry responds from memory, without the brokers, if it has the schema.
    pub fn is_lookup_by_id(&self) -> bool {
        matches!(self.endpoint, Endpoint::ById(_, Part::Whole | Part::Text) | Endpoint::ByGuid(_, Part::Whole))
    }

    pub(crate) fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameters(name).any(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        self.parameters(name).any(|given| given == value)
    }

    /// Returns the value of `subjectPrefix`, within the context of the path.
    pub(crate) fn prefix(&self, default: &str) -> String {
        let given = self.parameters("subjectPrefix").next();
        match (&self.context, given) {
            (Some(context), _) => subject::qualify(given.unwrap_or("").trim_start_matches(ANY_CONTEXT), context),
            (None, Some(prefix)) => prefix.strip_prefix(":.:").unwrap_or(prefix).to_owned(),
            (None, None) => default.to_owned(),
        }
    }

    /// Returns the items that `offset` and `limit` select.
    pub(crate) fn page<T>(&self, items: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        let number = |name| self.parameters(name).next().and_then(|value| value.parse::<usize>().ok());
        items.skip(number("offset").unwrap_or(0)).take(number("limit").filter(|it| *it > 0).unwrap_or(usize::MAX))
    }
}

fn decode(text: &str) -> Outcome<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| Response::error(400, "The URL is not UTF-8."))
}

/// Accepts `a`, `.a` and `:.a:`.
fn context_name(given: &str) -> String {
    let name = given.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}

fn parse_body(bytes: &[u8]) -> Outcome<Json> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    match serde_json::from_slice(bytes) {
        Ok(object @ Json::Object(_)) => Ok(object),
        Err(error) if !bytes.trim_ascii().is_empty() => {
            Err(Response::error(400, format!("The body is not JSON: {error}")))
        }
        _ => Err(Response::error(422, "The body must be a JSON object.")),
    }
}

fn selector(text: &str) -> Outcome<Selector> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => {
            let message =
                format!("The version '{text}' is not valid: use a number from 1 to {} or \"latest\".", i32::MAX);
            Err(Response::error(code::INVALID_VERSION, message))
        }
    }
}

/// Returns the endpoint and the subject in the path.
fn route<'a>(method: &str, path: &[&'a str]) -> Outcome<Option<(Endpoint, &'a str)>> {
    use Endpoint as E;
    Ok(Some(match (method, path) {
        ("GET" | "POST", []) => (E::Root, ""),
        ("GET", ["schemas", rest @ ..]) => return Ok(route_schemas(rest).map(|endpoint| (endpoint, ""))),
        ("GET", ["v1", "metadata", "id"]) => (E::ServerId, ""),
        ("GET", ["v1", "metadata", "version"]) => (E::ServerVersion, ""),
        ("GET", ["contexts"]) => (E::Contexts, ""),
        ("DELETE", ["contexts", context]) => (E::DeleteContext, context),
        ("GET", ["subjects"]) => (E::Subjects, ""),
        ("POST", ["subjects", subject]) => (E::Lookup, subject),
        ("DELETE", ["subjects", subject]) => (E::DeleteSubject, subject),
        ("GET", ["subjects", subject, "metadata"]) => (E::ByMetadata, subject),
        ("GET", ["subjects", subject, "versions"]) => (E::Versions, subject),
        ("POST", ["subjects", subject, "versions"]) => (E::Register, subject),
        ("DELETE", ["subjects", subject, "versions", version]) => (E::DeleteVersion(selector(version)?), subject),
        ("GET", ["subjects", subject, "versions", version, rest @ ..]) => {
            let part = match rest {
                [] => Part::Whole,
                ["schema"] => Part::Text,
                ["referencedby"] => Part::Referrers,
                _ => return Ok(None),
            };
            (E::Version(selector(version)?, part), subject)
        }
        ("POST", ["compatibility", "subjects", subject, "versions"]) => (E::Check(None), subject),
        ("POST", ["compatibility", "subjects", subject, "versions", it]) => (E::Check(Some(selector(it)?)), subject),
        (_, [kind @ ("config" | "mode"), scope @ ..]) if scope.len() <= 1 => {
            let endpoint = match (method, *kind) {
                ("GET", "config") => E::GetConfig,
                ("PUT", "config") => E::SetConfig,
                ("DELETE", "config") => E::DeleteConfig,
                ("GET", _) => E::GetMode,
                ("PUT", _) => E::SetMode,
                ("DELETE", _) => E::DeleteMode,
                _ => return Ok(None),
            };
            (endpoint, scope.first().copied().unwrap_or(""))
        }
        _ => return Ok(None),
    }))
}

fn route_schemas(path: &[&str]) -> Option<Endpoint> {
    Some(match path {
        [] => Endpoint::Schemas,
        ["types"] => Endpoint::Types,
        ["ids", id] => Endpoint::ById(id.parse().ok()?, Part::Whole),
        ["ids", id, "schema"] => Endpoint::ById(id.parse().ok()?, Part::Text),
        ["ids", id, "subjects"] => Endpoint::ById(id.parse().ok()?, Part::Subjects),
        ["ids", id, "versions"] => Endpoint::ById(id.parse().ok()?, Part::Versions),
        ["guids", guid] => Endpoint::ByGuid((*guid).to_owned(), Part::Whole),
        ["guids", guid, "ids"] => Endpoint::ByGuid((*guid).to_owned(), Part::Ids),
        _ => return None,
    })
}
