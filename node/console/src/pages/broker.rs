//! One broker's configs, and where each value comes from.

use maud::{Html, html};
use tidelog_client::{BrokerConfig, ConfigSource, call};
use tidelog_html::escape;

use crate::context::Cx;
use crate::params::url;
use crate::problem::Problem;
use crate::view::form::checkbox;
use crate::view::format::{count, or_dash, with_unit};
use crate::view::layout::View;
use crate::view::listing::{Listing, filter_fields, filter_form_with};
use crate::view::widgets::stat;

pub(super) fn link(id: i32) -> Html {
    html! { a.name href=(url("/broker", &[("id", &id.to_string())])) { "Broker " (id) } }
}

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let id: i32 = cx.query.required_number("id")?;
    let mut client = cx.client().await?;
    let brokers = client.read(call::describe(Some(Vec::new()))).await?.brokers;
    let Some(broker) = brokers.iter().find(|it| it.id == id) else {
        return Err(Problem::not_found(format!("Broker {id} is not running, or is not a broker of this cluster.")));
    };
    let mut configs = client.read(call::describe_broker_configs(id)).await.map_err(|failure| {
        Problem::requiring("Broker configs require the operation DescribeConfigs on the cluster", failure)
    })?;
    let summary = html! {
        dl.stats {
            (stat("Address", format!("{}:{}", escape(&broker.host), broker.port)))
            (stat("Configs", count(configs.len())))
            (stat("Changed", count(configs.iter().filter(|it| is_changed(it)).count())))
        }
    };
    filter_fields(&cx.query, &mut configs, |it| [it.name.as_str(), it.value.as_deref().unwrap_or_default()]);
    if cx.query.has("changed") {
        configs.retain(is_changed);
    }
    configs.sort_by_key(|it| !is_changed(it));
    let table = Listing::new(&cx.query, configs)
        .text("Config", |it| &it.name)
        .column("Value", |it| it.value.clone())
        .column("Default", |it| it.default.clone())
        .text("Source", |it| source_name(it.source))
        .whole()?;
    let body = html! {
        (summary)
        (filter_form_with(&cx.query, "Name or value", checkbox(&cx.query, "Changed only", "changed")))
        div.card { (table.render("No config matches the filter.", row)) }
        p.muted {
            "To change a config marked " em { "needs a restart" } ", edit the broker's " code { "--config-file" }
            " or pass " code { "--config NAME=VALUE" } ". To change any other, run "
            code { "tidelog cluster config set NAME=VALUE" } " for all brokers, and add " code { "--broker " (id) }
            " for this one alone."
        }
    };
    Ok(View::new(&format!("Broker {id}"), body))
}

fn is_changed(config: &BrokerConfig) -> bool {
    config.source != ConfigSource::Default
}

fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::DynamicBroker => "dynamic, this broker",
        ConfigSource::DynamicCluster => "dynamic, all brokers",
        ConfigSource::Static => "set at startup",
        ConfigSource::Default => "default",
        _ => "unknown",
    }
}

fn row(config: &BrokerConfig) -> Html {
    let unit = config.value.as_deref().and_then(|value| with_unit(&config.name, value));
    html! {
        tr {
            td.config {
                strong.mono { (escape(&config.name)) }
                @if config.is_read_only { " " span.badge { "needs a restart" } }
                p.muted { (escape(&config.documentation)) }
            }
            td.name {
                @if config.is_sensitive {
                    span.badge { "hidden" }
                } @else {
                    code { (or_dash(config.value.as_deref().map(escape))) }
                    @if let Some(unit) = &unit { " " span.muted.nowrap { (unit) } }
                }
            }
            td.name { code { (or_dash(config.default.as_deref().map(escape))) } }
            td { span.badge.info[is_changed(config)] { (source_name(config.source)) } }
        }
    }
}
