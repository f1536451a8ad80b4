//! Recognizes the windowed keys of streaming SQL, ksqlDB and Kafka Streams.
//!
//! The key's own bytes are followed by the start of the window, or for a session by its end and its start. Nothing
//! marks such a key, so it counts as one only if the times are plausible and the rest has a known format.

use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use tidelog_client::Consumed;
use tidelog_protocol::time::Timestamp;

use crate::context::Cx;
use crate::schemas::{Decoding, Schemas, Window};
use crate::view::format::time;

/// From 2000 to 2109. A smaller number is more likely an id, unless the record is that old too.
const PLAUSIBLE_MS: Range<i64> = 946_684_800_000..1 << 42;

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end {
            Some(end) => write!(f, "session from {} to {}", time(self.start), time(end)),
            None => write!(f, "window from {}", time(self.start)),
        }
    }
}

/// Decodes windowed keys, and keys and values with a schema if the console has a registry.
#[derive(Clone)]
pub(crate) struct Decoder {
    pub(crate) schemas: Option<Rc<Schemas>>,
}

impl Decoder {
    /// Returns a decoder, unless the `format` parameter asks for the bytes of messages.
    pub(crate) fn of(cx: &Cx) -> Option<Self> {
        let wants_bytes = matches!(cx.query.text("format"), "text" | "hex");
        (!wants_bytes).then(|| Self { schemas: cx.console.schemas.clone() })
    }

    /// Returns the key and the value.
    pub(crate) async fn decode(&self, record: &Consumed) -> [Decoding; 2] {
        let [key, value] = match &self.schemas {
            Some(schemas) => schemas.decode(record).await,
            None => Default::default(),
        };
        [windowed_key(self.schemas.as_deref(), record).await.unwrap_or(key), value]
    }
}

async fn windowed_key(schemas: Option<&Schemas>, record: &Consumed) -> Option<Decoding> {
    let key = record.key.as_ref()?;
    for (own, window) in readings(key, record.timestamp) {
        if let Some(schemas) = schemas {
            let unwindowed = Consumed { key: Some(key.slice_ref(own)), value: None, ..record.clone() };
            if let [Decoding::Decoded(content), _] = schemas.decode(&unwindowed).await {
                return Some(Decoding::Windowed(content.json, window));
            }
        }
        if let Some(text) = primitive(own, window) {
            return Some(Decoding::Windowed(text, window));
        }
    }
    None
}

/// Returns the ways to split a key into its own bytes and a window, the likelier one first.
fn readings(key: &[u8], written: Timestamp) -> Vec<(&[u8], Window)> {
    let earliest = if written.0 < PLAUSIBLE_MS.start { 0 } else { PLAUSIBLE_MS.start };
    let Some((own, start)) = split_time(key, earliest) else { return Vec::new() };
    let session = split_time(own, start.0).map(|(own, end)| (own, Window { start, end: Some(end) }));
    session.into_iter().chain([(own, Window { start, end: None })]).collect()
}

fn split_time(bytes: &[u8], earliest: i64) -> Option<(&[u8], Timestamp)> {
    let (rest, millis) = bytes.split_last_chunk()?;
    let millis = i64::from_be_bytes(*millis);
    (!rest.is_empty() && (earliest..PLAUSIBLE_MS.end).contains(&millis)).then_some((rest, Timestamp(millis)))
}

/// Reads text, or a number of Kafka's serializers.
fn primitive(bytes: &[u8], window: Window) -> Option<String> {
    if let Ok(text) = str::from_utf8(bytes)
        && !text.contains(|it: char| it.is_control() && !it.is_ascii_whitespace())
    {
        return Some(text.to_owned());
    }
    // Any bytes are a number, so the window has to be more convincing.
    if window.end.is_none() && window.start.0 % 1_000 != 0 {
        return None;
    }
    if let Ok(int) = bytes.try_into() {
        return Some(i32::from_be_bytes(int).to_string());
    }
    let long = i64::from_be_bytes(bytes.try_into().ok()?);
    let double = f64::from_bits(long.cast_unsigned());
    Some(if (1e-9..1e15).contains(&double.abs()) { double.to_string() } else { long.to_string() })
}
