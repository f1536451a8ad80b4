//! The list of SCRAM users, and the ACLs and quotas that apply to one user.

use std::collections::BTreeMap;

use maud::{Html, html};
use tidelog_client::{Acl, AclFilter, call};
use tidelog_html::escape;
use tidelog_protocol::security::ScramMechanism::{self, Sha256, Sha512};

use super::{USER, acls, quotas, tab};
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::format::{count, or_dash};
use crate::view::layout::View;
use crate::view::listing::{Listing, filter, filter_form};
use crate::view::widgets::{card, link, stat, warning};

/// The iterations of each mechanism that a user has a credential for.
type Credentials = BTreeMap<ScramMechanism, u32>;

async fn read(cx: &Cx) -> Result<BTreeMap<String, Credentials>, Problem> {
    let mut client = cx.client().await?;
    let users = client.read(call::describe_users()).await;
    users.map_err(|failure| Problem::requiring("Users require the operation Describe on the cluster", failure))
}

pub(crate) async fn list(cx: &Cx) -> View {
    tab("Users", body(cx).await)
}

async fn body(cx: &Cx) -> Result<Html, Problem> {
    let mut users: Vec<(String, Credentials)> = read(cx).await?.into_iter().collect();
    filter(&cx.query, &mut users, |(name, _)| name);
    let table = Listing::new(&cx.query, users)
        .text("User", |(name, _)| name)
        .column("#SCRAM-SHA-256 iterations", |(_, credentials)| credentials.get(&Sha256).copied())
        .column("#SCRAM-SHA-512 iterations", |(_, credentials)| credentials.get(&Sha512).copied())
        .page()?;
    let rows = table.render("No SCRAM users found.", |(name, credentials)| {
        html! {
            tr {
                td { (link(USER, name)) }
                @for mechanism in [Sha256, Sha512] { td.number { (or_dash(credentials.get(&mechanism).map(count))) } }
            }
        }
    });
    Ok(html! { (filter_form(&cx.query, "User name")) div.card { (rows) } (help()) })
}

fn help() -> Html {
    html! {
        p.muted {
            "Users with a certificate, a token or a password in the brokers' settings need no SCRAM credential. To "
            "change SCRAM users, run " code { "tidelog user create" } ", " code { "tidelog user alter" } " or "
            code { "tidelog user delete" } "."
        }
    }
}

/// Shows any user, with or without SCRAM credentials. A part that cannot be read gives way to the reason.
pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let name = cx.name()?;
    let users = read(cx).await;
    let all_acls = acls::read(cx, AclFilter::default()).await;
    let all_quotas = quotas::read(cx).await;
    if let (Err(problem), Err(_), Err(_)) = (&users, &all_acls, &all_quotas) {
        return Err(problem.clone());
    }
    let credentials = match users {
        Ok(users) => credential_stats(name, users.get(name)),
        Err(problem) => warning(&problem.message),
    };
    let own_acls = match all_acls {
        Ok(Some(all)) => acl_card(cx, name, all)?,
        Ok(None) => acls::no_authorizer(),
        Err(problem) => warning(&problem.message),
    };
    let own_quotas = match all_quotas {
        Ok(mut all) => {
            quotas::retain_applicable(&mut all, name);
            let table = quotas::table(Listing::named("quotas", &cx.query, all), "No quota applies to this user.")?;
            html! { (card("Quotas", table)) (quotas::help()) }
        }
        Err(problem) => warning(&problem.message),
    };
    Ok(View::new(name, html! { (credentials) (own_acls) (own_quotas) }))
}

fn credential_stats(name: &str, credentials: Option<&Credentials>) -> Html {
    let describe = |mechanism: ScramMechanism| match credentials.and_then(|it| it.get(&mechanism)) {
        Some(iterations) => format!("{} iterations", count(iterations)),
        None => "No credential".to_owned(),
    };
    html! {
        dl.stats {
            (stat("Principal", format!("User:{}", escape(name))))
            @for mechanism in [Sha256, Sha512] { (stat(mechanism.name(), describe(mechanism))) }
        }
        (help())
    }
}

fn acl_card(cx: &Cx, name: &str, mut all: Vec<Acl>) -> Result<Html, Problem> {
    all.retain(|acl| acl.principal == acls::ALL_USERS || acl.principal.strip_prefix("User:") == Some(name));
    let table = acls::table(&cx.query, all, "No ACL applies to this user.")?;
    Ok(html! { (card("ACLs", table)) (acls::help()) })
}
