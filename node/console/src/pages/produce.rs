//! The form that writes a message.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use maud::html;
use tidelog_client::Record;
use tidelog_client::call::{self, Produced};

use crate::context::Cx;
use crate::kafka::Client;
use crate::params::{Params, url};
use crate::problem::Problem;
use crate::view::form::{checkbox, input, select, textarea};
use crate::view::layout::{Reply, View};

const ENCODINGS: [(&str, &str); 2] = [("", "Text"), ("base64", "Base64")];

pub(crate) fn form(cx: &Cx) -> Result<View, Problem> {
    let form = &cx.form;
    let body = html! {
        form.card.body.stack.narrow method="post" {
            div.row.encoded { (input(form, "Key", "key", "No key")) (select(form, "Key as", "key-as", &ENCODINGS)) }
            div.row.encoded {
                (textarea(form, "Value", "value", 8, ""))
                (select(form, "Value as", "value-as", &ENCODINGS))
            }
            (checkbox(form, "Tombstone: a null value, which deletes the key from a compacted topic", "tombstone"))
            div.row.encoded {
                (textarea(form, "Headers, one per line", "headers", 3, "name=value"))
                (select(form, "Headers as", "headers-as", &ENCODINGS))
            }
            div.row.short { (input(form, "Partition", "partition", "By key")) button.primary { "Produce" } }
        }
    };
    Ok(View::of_topic(cx.name()?, body))
}

/// Converts text from a field to bytes, in the encoding that the form has for that field.
fn encode(form: &Params, field: &str, text: &str) -> Result<Bytes, Problem> {
    if form.text(&format!("{field}-as")) != "base64" {
        return Ok(text.to_owned().into());
    }
    let decoded = STANDARD_NO_PAD.decode(text.split_whitespace().collect::<String>().trim_end_matches('='));
    decoded.map(Bytes::from).map_err(|error| Problem::invalid(format!("Invalid base64 in the {field}: {error}")))
}

pub(crate) async fn submit(cx: &Cx) -> Result<Reply, Problem> {
    let form = &cx.form;
    if form.has("tombstone") && form.has("value") {
        return Err(Problem::invalid("A tombstone has no value. Clear the value, or uncheck Tombstone."));
    }
    let lines = form.text("headers").lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let headers = lines.map(|(line, number)| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), Some(encode(form, "headers", value.trim())?))),
        None => Err(Problem::invalid(format!("Line {number} of the headers is not NAME=VALUE."))),
    });
    let field = |name, is_set: bool| is_set.then(|| encode(form, name, form.text(name))).transpose();
    let record = Record {
        key: field("key", form.has("key") || form.has("key-as"))?,
        value: field("value", !form.has("tombstone"))?,
        headers: headers.collect::<Result<_, _>>()?,
        timestamp: None,
    };
    send(&mut cx.client().await?, cx.name()?, form.number("partition")?, record).await
}

/// Writes a record to an existing topic, and redirects to it.
pub(super) async fn send(
    client: &mut Client<'_>,
    name: &str,
    partition: Option<i32>,
    record: Record,
) -> Result<Reply, Problem> {
    if matches!(name, "__consumer_offsets" | "__transaction_state") {
        return Err(Problem::invalid(format!("Cannot produce to {name}: only brokers write to this internal topic.")));
    }
    let last = client.topic(name, "").await?.partitions.len() as i32 - 1;
    if let Some(partition) = partition.filter(|partition| !(0..=last).contains(partition)) {
        return Err(Problem::invalid(format!(
            "Topic {name} has no partition {partition}. Choose one from 0 to {last}."
        )));
    }
    let produced = client.write(call::produce(name, partition, record)).await?;
    let Produced { partition, offset: Some(offset), .. } = produced else {
        return Ok(Reply::done("produced", "/topic", name));
    };
    let (partition, offset) = (partition.to_string(), offset.0.to_string());
    let query = [("name", name), ("partition", &partition), ("offset", &offset), ("done", "produced")];
    Ok(Reply::Redirect(url("/topic/message", &query)))
}
