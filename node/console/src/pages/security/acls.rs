//! The list of ACLs.

use maud::{Html, html};
use tidelog_client::{Acl, AclFilter, ErrorCode, Failure, call};
use tidelog_html::escape;
use tidelog_protocol::security::{AclPermission, PatternType, ResourceType};

use super::{USER, tab};
use crate::context::Cx;
use crate::params::{Params, named};
use crate::problem::Problem;
use crate::view::layout::View;
use crate::view::listing::{Listing, filter_fields, filter_form_with};
use crate::view::widgets::warning;

pub(super) const ALL_USERS: &str = "User:*";

/// Returns `None` if the brokers have no authorizer.
pub(super) async fn read(cx: &Cx, filter: AclFilter) -> Result<Option<Vec<Acl>>, Problem> {
    let mut client = cx.client().await?;
    match client.read(call::describe_acls(filter)).await {
        Ok(acls) => Ok(Some(acls)),
        Err(Failure::Definite { error: ErrorCode::SecurityDisabled, .. }) => Ok(None),
        Err(failure) => Err(Problem::requiring("ACLs require the operation Describe on the cluster", failure)),
    }
}

pub(super) fn no_authorizer() -> Html {
    warning(
        "This cluster has no authorizer, so every client may do everything. To use ACLs, start every broker with \
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer.",
    )
}

pub(crate) async fn list(cx: &Cx) -> View {
    tab("ACLs", body(cx).await)
}

async fn body(cx: &Cx) -> Result<Html, Problem> {
    let Some(mut acls) = read(cx, filter_of(&cx.query)?).await? else { return Ok(no_authorizer()) };
    filter_fields(&cx.query, &mut acls, |it| {
        [it.principal.as_str(), it.resource_name.as_str(), it.host.as_str(), it.operation.name(), it.permission.name()]
    });
    let controls = html! {
        select name="type" aria-label="Resource type" {
            @for kind in ResourceType::VALUES {
                option value=(kind.name()) selected[cx.query.text("type") == kind.name()] {
                    @if *kind == ResourceType::Any { "Any resource type" } @else { (kind.name()) }
                }
            }
        }
        input name="resource" value=(cx.query.text("resource")) placeholder="Applies to the name"
            aria-label="Applies to the name" spellcheck="false";
    };
    Ok(html! {
        (filter_form_with(&cx.query, "Principal, resource, host or operation", controls))
        div.card { (table(&cx.query, acls, "No ACLs found.")?) }
        (help())
    })
}

fn filter_of(query: &Params) -> Result<AclFilter, Problem> {
    let mut filter = AclFilter::default();
    if query.has("type") {
        let kind = ResourceType::VALUES.iter().find(|it| it.name().eq_ignore_ascii_case(query.text("type")));
        filter.resource_type = *kind.ok_or_else(|| query.invalid("type", "expected a resource type such as Topic"))?;
    }
    if query.has("resource") {
        // This also selects the prefixes of the name, and `*`.
        filter.pattern_type = PatternType::Match;
        filter.resource_name = Some(query.required("resource")?.to_owned());
    }
    Ok(filter)
}

pub(super) fn table(query: &Params, mut acls: Vec<Acl>, empty: &str) -> Result<Html, Problem> {
    acls.sort_by(|left, right| left.principal.cmp(&right.principal));
    let table = Listing::new(query, acls)
        .text("Principal", |it| &it.principal)
        .text("Permission", |it| it.permission.name())
        .text("Operation", |it| it.operation.name())
        .text("Resource type", |it| it.resource_type.name())
        .text("Resource name", |it| &it.resource_name)
        .text("Pattern", |it| it.pattern_type.name())
        .text("Host", |it| &it.host)
        .page()?;
    Ok(table.render(empty, row))
}

fn row(acl: &Acl) -> Html {
    let user = acl.principal.strip_prefix("User:").filter(|name| !matches!(*name, "" | "*"));
    let tone = if acl.permission == AclPermission::Allow { "ok" } else { "error" };
    html! {
        tr {
            td.name {
                @if let Some(name) = user {
                    a href=(named(USER, name)) { (escape(&acl.principal)) }
                } @else {
                    (escape(&acl.principal))
                }
                @if acl.principal == ALL_USERS { " " span.badge { "all users" } }
            }
            td { span.badge.(tone) { (acl.permission.name()) } }
            td { (acl.operation.name()) }
            td { (acl.resource_type.name()) }
            td.name.mono { (escape(&acl.resource_name)) }
            td { (acl.pattern_type.name()) }
            td.mono { (escape(&acl.host)) }
        }
    }
}

pub(super) fn help() -> Html {
    html! {
        p.muted {
            "A Deny overrides every Allow, and the brokers' " code { "super.users" } " may do everything. To change "
            "ACLs, run " code { "tidelog acl add" } " or " code { "tidelog acl remove" } "."
        }
    }
}
