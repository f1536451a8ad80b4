//! The handlers of the REST API. Each is a function of the state and the call, and returns its edits without applying
//! them.

mod comparison;
mod context;
mod deletions;
mod lookups;
mod registration;
mod settings;
mod submission;

use serde_json::{Value as Json, json};
use tidelog_rest::service::Response;
use tidelog_schemas::SchemaType;

pub(crate) use self::context::{Context, Decision};
pub(crate) use self::lookups::has_exact_match;
use crate::call::{Call, Endpoint};

pub(crate) fn decide(cx: &mut Context<'_>, call: &Call) -> Decision {
    let state = cx.state;
    let subject = &state.resolve_alias(&call.subject);
    let decided = match &call.endpoint {
        Endpoint::Root => Ok(Response::json(json!({})).into()),
        Endpoint::Types => Ok(Response::json(Json::from_iter(SchemaType::ALL.map(SchemaType::name))).into()),
        Endpoint::ServerId => {
            let scope = json!({ "path": [], "clusters": { "schema-registry-cluster": "schema-registry" } });
            Ok(Response::json(json!({ "id": "", "scope": scope })).into())
        }
        Endpoint::ServerVersion => {
            Ok(Response::json(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "unknown" })).into())
        }
        Endpoint::Schemas => lookups::schemas(cx, call).map(Into::into),
        Endpoint::ById(id, part) => lookups::by_id(cx, call, subject, *id, *part).map(Into::into),
        Endpoint::ByGuid(guid, part) => lookups::by_guid(cx, call, guid, *part).map(Into::into),
        Endpoint::Subjects => Ok(lookups::subjects(state, call).into()),
        Endpoint::Contexts => Ok(lookups::contexts(state, call).into()),
        Endpoint::ByMetadata => lookups::by_metadata(cx, call, subject).map(Into::into),
        Endpoint::Versions => lookups::versions(state, call, subject).map(Into::into),
        Endpoint::Version(selector, part) => lookups::version(cx, call, subject, *selector, *part).map(Into::into),
        Endpoint::Lookup => registration::look_up(cx, call, subject).map(Into::into),
        Endpoint::Check(selector) => registration::check(cx, call, subject, *selector).map(Into::into),
        Endpoint::Register => registration::register(cx, call, subject),
        Endpoint::DeleteSubject => deletions::subject(state, call, subject),
        Endpoint::DeleteVersion(selector) => deletions::version(state, call, subject, *selector),
        Endpoint::DeleteContext => deletions::context(state, &call.subject),
        Endpoint::GetConfig => settings::config(cx, call).map(Into::into),
        Endpoint::SetConfig => settings::set_config(state, call),
        Endpoint::DeleteConfig => settings::delete_config(cx, &call.subject),
        Endpoint::GetMode => settings::mode(state, call).map(Into::into),
        Endpoint::SetMode => settings::set_mode(state, call),
        Endpoint::DeleteMode => settings::delete_mode(state, call),
    };
    decided.unwrap_or_else(Into::into)
}
