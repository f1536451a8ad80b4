//! The list of quotas, and which of them apply to a user.

use std::collections::BTreeSet;

use maud::{Html, html};
use tidelog_client::{QuotaEntity, call};
use tidelog_html::escape;

use super::{USER, tab};
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::format::{bytes, count};
use crate::view::layout::View;
use crate::view::listing::{Listing, filter_fields, filter_form};
use crate::view::widgets::link;

/// The user or the client id of a quota, in order of precedence (KIP-55).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Selector {
    Named(String),
    /// Each name gets the quota to itself.
    Default,
    /// Clients that differ in this name share the quota.
    Absent,
}

impl Selector {
    fn of(entity: &QuotaEntity, entity_type: &str) -> Self {
        match entity.get(entity_type) {
            Some(Some(name)) => Self::Named(name.clone()),
            Some(None) => Self::Default,
            None => Self::Absent,
        }
    }

    fn text(&self) -> &str {
        match self {
            Self::Named(name) => name,
            Self::Default => "default",
            Self::Absent => "any",
        }
    }

    fn name(&self) -> Option<&str> {
        if let Self::Named(name) = self { Some(name.as_str()) } else { None }
    }
}

/// One value. The order is that of precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Quota {
    user: Selector,
    client: Selector,
    /// Such as `producer_byte_rate`.
    kind: String,
    bytes_per_second: i64,
}

/// Returns all quotas in order of precedence.
pub(super) async fn read(cx: &Cx) -> Result<Vec<Quota>, Problem> {
    let mut client = cx.client().await?;
    let entities = client.read(call::describe_quotas(QuotaEntity::new())).await.map_err(|failure| {
        Problem::requiring("Quotas require the operation DescribeConfigs on the cluster", failure)
    })?;
    let mut quotas = Vec::new();
    for it in &entities {
        quotas.extend(it.values().map(|(kind, value)| Quota {
            user: Selector::of(&it.entity, "user"),
            client: Selector::of(&it.entity, "client-id"),
            kind: kind.to_owned(),
            bytes_per_second: value as i64,
        }));
    }
    quotas.sort();
    Ok(quotas)
}

/// Keeps the quotas that limit some client of a user. `quotas` is in order of precedence.
pub(super) fn retain_applicable(quotas: &mut Vec<Quota>, user: &str) {
    quotas.retain(|it| it.user.name().is_none_or(|name| name == user));
    // The kinds and client ids that an earlier quota limits. `None` stands for all client ids.
    let mut limited: BTreeSet<(String, Option<String>)> = BTreeSet::new();
    quotas.retain(|it| {
        let client = it.client.name().map(str::to_owned);
        !limited.contains(&(it.kind.clone(), None)) && limited.insert((it.kind.clone(), client))
    });
}

pub(crate) async fn list(cx: &Cx) -> View {
    tab("Quotas", body(cx).await)
}

async fn body(cx: &Cx) -> Result<Html, Problem> {
    let mut quotas = read(cx).await?;
    filter_fields(&cx.query, &mut quotas, |it| [it.user.text(), it.client.text(), it.kind.as_str()]);
    let table = table(Listing::new(&cx.query, quotas), "No quotas found.")?;
    Ok(html! { (filter_form(&cx.query, "User, client id or quota")) div.card { (table) } (help()) })
}

pub(super) fn table(listing: Listing<'_, Quota>, empty: &str) -> Result<Html, Problem> {
    let table = listing
        .text("User", |it| it.user.text())
        .text("Client id", |it| it.client.text())
        .text("Quota", |it| &it.kind)
        .column("#Bytes per second", |it| it.bytes_per_second)
        .page()?;
    Ok(table.render(empty, row))
}

fn row(quota: &Quota) -> Html {
    html! {
        tr {
            td {
                @if let Some(name) = quota.user.name() {
                    (link(USER, name))
                } @else {
                    span.badge { (quota.user.text()) }
                }
            }
            td.name {
                @if let Some(name) = quota.client.name() {
                    @if name.trim().is_empty() { em { "blank name" } }
                    (escape(name))
                } @else {
                    span.badge { (quota.client.text()) }
                }
            }
            td.mono { (escape(&quota.kind)) }
            td.number { (count(quota.bytes_per_second)) " " span.muted { "(" (bytes(quota.bytes_per_second)) ")" } }
        }
    }
}

pub(super) fn help() -> Html {
    html! {
        p.muted {
            "A quota holds on each broker, and the most specific one applies. With " em { "default" } ", each user or "
            "client id has the quota to itself. With " em { "any" } ", they share it. To change quotas, run "
            code { "tidelog quota set" } " or " code { "tidelog quota remove" } "."
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Selector::{Absent, Named};
    use super::*;

    #[test]
    fn quota_applies_unless_a_more_specific_one_limits_all_its_clients() {
        let named = |name: &str| Named(name.to_owned());
        let applicable = |user: &str| {
            let all = [
                (named("alice"), named("app"), "produce", 1),
                (named("alice"), Absent, "fetch", 2),
                (Selector::Default, named("app"), "produce", 3),
                (Selector::Default, named("app"), "fetch", 4),
                (Absent, named("job"), "produce", 5),
                (Absent, Selector::Default, "produce", 6),
                (Absent, Selector::Default, "fetch", 7),
            ];
            let mut quotas = Vec::from(all.map(|(user, client, kind, bytes_per_second)| Quota {
                user,
                client,
                kind: kind.to_owned(),
                bytes_per_second,
            }));
            retain_applicable(&mut quotas, user);
            quotas.iter().map(|it| it.bytes_per_second).collect::<Vec<_>>()
        };
        assert_eq!(applicable("alice"), [1, 2, 5, 6]);
        assert_eq!(applicable("bob"), [3, 4, 5, 6, 7]);
    }
}
