//! One message in full, and the form that sends it again.

use maud::{Html, html};
use tidelog_client::{Consumed, Record};
use tidelog_html::{escape, escape_block};

use super::produce::send;
use super::schemas::url_of_id;
use crate::context::Cx;
use crate::params::{Params, url};
use crate::problem::Problem;
use crate::records::decode::{Decoded, FORMATS, Kind};
use crate::records::search::{UNCOMMITTED, read_one};
use crate::records::window::Decoder;
use crate::schemas::Decoding;
use crate::view::form::{input, nonce};
use crate::view::format::{bytes, count, time};
use crate::view::json::highlight;
use crate::view::layout::{Reply, View};
use crate::view::widgets::{card, stat, table, warning};

const SHOWN_BYTES_MAX: usize = 64 * 1024;
const HEADERS_MAX: usize = 200;
const HEADER_BYTES_MAX: usize = 4 * 1024;

/// Returns the URL of a record, which keeps the way in which `query` reads and decodes it.
pub(super) fn record_url(record: &Consumed, query: &Params) -> String {
    let [id, partition, offset] =
        [record.topic_id.to_string(), record.partition.to_string(), record.offset.0.to_string()];
    let [format, level] = ["format", UNCOMMITTED].map(|name| (name, query.text(name)));
    let name = record.topic.as_str();
    url("/topic/message", &[("name", name), ("partition", &partition), ("offset", &offset), ("id", &id), format, level])
}

/// Decodes the key and the value, unless the page asks for bytes.
pub(super) async fn decode(cx: &Cx, record: &Consumed) -> [Decoding; 2] {
    match Decoder::of(cx) {
        Some(decoder) => decoder.decode(record).await,
        None => Default::default(),
    }
}

/// Shows the start of a key, value or header on one line.
pub(super) fn preview(data: Option<&[u8]>, decoding: &Decoding, format: &str, limit: usize) -> Html {
    let decoded = match data {
        None => return html! { span.badge { "null" } },
        // With the id in a header, a Protobuf message without fields has no bytes.
        Some([]) if !matches!(decoding, Decoding::Decoded(_)) => return html! { span.badge { "empty" } },
        Some(data) => Decoded::with_schema(data, decoding, format, limit),
    };
    html! {
        @if !decoded.is_verbatim() { span.badge { (decoded.label()) } " " }
        (escape(&decoded.line()))
        @if decoded.is_cut { "…" }
        @if let Decoding::Windowed(_, window) = decoding {
            div.window.muted title=(window) { (time(window.start).trim_end_matches(".000")) }
        }
    }
}

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (query, format) = (&cx.query, cx.query.text("format"));
    let record = read_one(&mut cx.client().await?, query).await?;
    let [key, value] = decode(cx, &record).await;
    let body = html! {
        dl.stats {
            (stat("Partition", record.partition))
            (stat("Offset", record.offset.0))
            (stat("Time (UTC)", time(record.timestamp)))
        }
        div.card {
            nav.bar.choices aria-label="Decode as" {
                span.muted { "Decode as" }
                @for (value, label) in FORMATS {
                    a href=(query.url("", &[("format", value)])) aria-current=[(value == format).then_some("true")] {
                        (label)
                    }
                }
            }
            div.record.body.stack {
                (part(query, "Key", record.key.as_deref(), &key))
                (part(query, "Value", record.value.as_deref(), &value))
                @if !record.headers.is_empty() { (headers(&record)) }
                p.permalink {
                    a href=(record_url(&record, query)) { @if cx.can_write() { "Open or resend" } @else { "Open" } }
                }
            }
        }
        @if cx.can_write() { (resend_form(cx, &record)) }
    };
    Ok(View::of_topic(&record.topic, body))
}

fn part(query: &Params, title: &str, data: Option<&[u8]>, decoding: &Decoding) -> Html {
    let Some(data @ [_, ..]) = data else {
        return html! { div.caption { h2 { (title) } (preview(data, decoding, "", SHOWN_BYTES_MAX)) } };
    };
    let decoded = Decoded::with_schema(data, decoding, query.text("format"), SHOWN_BYTES_MAX);
    let part = title.to_lowercase();
    html! {
        div {
            div.caption {
                h2 { (title) }
                span.badge.info { (decoded.label()) }
                @if let Decoding::Windowed(_, window) = decoding { span.window { (window) } }
                span.muted { (bytes(data.len() as i64)) }
                @if decoded.is_cut { span.badge.warn { "only the first " (bytes(SHOWN_BYTES_MAX as i64)) } }
                @if let Decoding::Decoded(content) = decoding {
                    @let subject = format!("{}-{part}", query.text("name"));
                    a href=(url_of_id(&subject, content.id)) { "Schema of the " (part) }
                }
                a href=(query.url("/topic/download", &[("part", &part)])) { "Download " (part) }
            }
            @match decoding {
                Decoding::Invalid(why) => (warning(&format!("The {part} is not decoded: {why}"))),
                Decoding::Unavailable(problem) => (warning(&problem.message)),
                Decoding::Raw | Decoding::Decoded(_) | Decoding::Windowed(..) => {},
            }
            pre.(part).dump[decoded.kind == Kind::Hex] tabindex="0" {
                @let text = escape_block(&decoded.block());
                code { @if decoded.kind == Kind::Json { (highlight(&text)) } @else { (text) } }
            }
        }
    }
}

fn headers(record: &Consumed) -> Html {
    let rows = html! {
        @for (name, value) in record.headers.iter().take(HEADERS_MAX) {
            tr {
                td.mono.name { (preview(Some(name.as_bytes()), &Decoding::Raw, "text", HEADER_BYTES_MAX)) }
                td.mono.name { (preview(value.as_deref(), &Decoding::Raw, "", HEADER_BYTES_MAX)) }
            }
        }
    };
    html! {
        (table(&["Header", "Value"], rows, ""))
        @if record.headers.len() > HEADERS_MAX {
            p.muted { "These are the first of " (count(record.headers.len())) " headers. An export has all of them." }
        }
    }
}

fn resend_form(cx: &Cx, record: &Consumed) -> Html {
    let form = html! {
        form.body.stack method="post" action=(record_url(record, &cx.query)) {
            (nonce(cx))
            p.muted { "Writes a new message with exactly the same key, value and headers." }
            div.row.short {
                (input(&cx.form, "To topic", "topic", &record.topic))
                (input(&cx.form, "To partition", "partition", "Same, or by key"))
                button { "Resend" }
            }
        }
    };
    card("Resend", form)
}

pub(crate) async fn resend(cx: &Cx) -> Result<Reply, Problem> {
    let mut client = cx.client().await?;
    let Consumed { topic, partition, key, value, headers, .. } = read_one(&mut client, &cx.query).await?;
    if matches!(&headers[..], [(name, _)] if name == Consumed::OMITTED_HEADERS) {
        return Err(Problem::invalid("This message has too many headers to be copied."));
    }
    let target = Some(cx.form.text("topic").trim()).filter(|name| !name.is_empty()).unwrap_or(&topic);
    let partition = cx.form.number("partition")?.or((target == topic).then_some(partition));
    send(&mut client, target, partition, Record { key, value, headers, timestamp: None }).await
}
