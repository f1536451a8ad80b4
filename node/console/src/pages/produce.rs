//! The form that writes a message.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use maud::{Html, html};
use tidelog_client::Record;
use tidelog_client::call::{self, Produced};
use tidelog_schemas::Value;
use tidelog_schemas::client::{Part, Query};

use super::schemas::registry;
use crate::context::Cx;
use crate::kafka::Client;
use crate::params::{Params, url};
use crate::problem::Problem;
use crate::records::search::UNCOMMITTED;
use crate::view::form::{checkbox, input, nonce, select, textarea};
use crate::view::layout::{Reply, View};

const ENCODINGS: [(&str, &str); 2] = [("", "Text"), ("base64", "Base64")];
const WITH_SCHEMA: [(&str, &str); 3] = [ENCODINGS[0], ENCODINGS[1], ("schema", "Schema")];

pub(crate) fn form(cx: &Cx) -> Result<View, Problem> {
    let form = &cx.form;
    let name = cx.name()?;
    let has_registry = cx.console.schemas.is_some();
    let encodings: &[_] = if has_registry { &WITH_SCHEMA } else { &ENCODINGS };
    let body = html! {
        form.card.body.stack.narrow method="post" {
            (nonce(cx))
            div.row.encoded { (input(form, "Key", "key", "No key")) (select(form, "Key as", "key-as", encodings)) }
            @if has_registry { (schema_fields(form, name, Part::Key, "Key")) }
            div.row.encoded {
                (textarea(form, "Value", "value", 8, ""))
                (select(form, "Value as", "value-as", encodings))
            }
            @if has_registry { (schema_fields(form, name, Part::Value, "Value")) }
            (checkbox(form, "Tombstone: a null value, which deletes the key from a compacted topic", "tombstone"))
            div.row.encoded {
                (textarea(form, "Headers, one per line", "headers", 3, "name=value"))
                (select(form, "Headers as", "headers-as", &ENCODINGS))
            }
            div.row.short { (input(form, "Partition", "partition", "By key")) button.primary { "Produce" } }
        }
    };
    Ok(View::of_topic(name, body))
}

/// The stylesheet shows these fields while the field above them has the encoding "Schema".
fn schema_fields(form: &Params, topic: &str, part: Part, label: &str) -> Html {
    let field = part.name();
    html! {
        div.row.subject {
            (input(form, &format!("{label} subject"), &format!("{field}-subject"), &part.subject(topic)))
            (input(form, &format!("{label} message type"), &format!("{field}-message"), "The first, for Protobuf"))
        }
    }
}

/// Converts the key or the value to bytes. With a schema, it is JSON for the latest version of a subject.
async fn encode_part(cx: &Cx, part: Part) -> Result<Bytes, Problem> {
    let field = part.name();
    let text = cx.form.text(field);
    let option = |name: &str| Some(cx.form.text(&format!("{field}-{name}")).trim()).filter(|it| !it.is_empty());
    if option("as") != Some("schema") {
        return encode(&cx.form, field, text);
    }
    let json = Value::from_json(text).map_err(|error| Problem::invalid(format!("The {field} is {error}.")))?;
    let subject = option("subject").map_or(part.subject(cx.name()?), str::to_owned);
    let registered = registry(cx)?.get(&Query::latest(&subject)).await?;
    let encoded = registered.encode_json(option("message"), &json);
    encoded
        .map(Bytes::from)
        .map_err(|why| Problem::invalid(format!("The {field} does not match subject {subject}: {why}.")))
}

/// Converts text from a field to bytes, in the encoding that the form has for that field.
fn encode(form: &Params, field: &str, text: &str) -> Result<Bytes, Problem> {
    if form.text(&format!("{field}-as")) != "base64" {
        return Ok(text.to_owned().into());
    }
    let decoded = STANDARD_NO_PAD.decode(text.split_whitespace().collect::<String>().trim_end_matches('='));
    let invalid = |_| Problem::invalid(format!("Invalid base64 in the {field}. Correct it, or choose Text."));
    decoded.map(Bytes::from).map_err(invalid)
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
    let headers = headers.collect::<Result<_, _>>()?;
    let has_key = form.has("key") || form.text("key-as") == "base64";
    let record = Record {
        key: if has_key { Some(encode_part(cx, Part::Key).await?) } else { None },
        value: if form.has("tombstone") { None } else { Some(encode_part(cx, Part::Value).await?) },
        headers,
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
    // The message may follow an open transaction.
    let query =
        [("name", name), ("partition", &partition), ("offset", &offset), (UNCOMMITTED, "on"), ("done", "produced")];
    Ok(Reply::Redirect(url("/topic/message", &query)))
}
