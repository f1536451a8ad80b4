//! Converts the properties of a message to record headers.
//!
//! Publishers choose these bytes. The parser of `amq-protocol` requires UTF-8, which binary correlation ids are not,
//! and does not limit the nesting of tables, so one message could stop a queue.

use std::borrow::Cow;

use tidelog_sdk::Json;

const DEPTH_MAX: usize = 64;
const MESSAGE_ID: &str = "rabbitmq.message.id";

enum Kind {
    Text,
    Octet,
    Timestamp,
    Table,
}

/// The properties of the class `basic`, in the order of their flags.
const PROPERTIES: [(&str, Kind); 13] = [
    ("rabbitmq.content.type", Kind::Text),
    ("rabbitmq.content.encoding", Kind::Text),
    ("rabbitmq.header.", Kind::Table),
    ("rabbitmq.delivery.mode", Kind::Octet),
    ("rabbitmq.priority", Kind::Octet),
    ("rabbitmq.correlation.id", Kind::Text),
    ("rabbitmq.reply.to", Kind::Text),
    ("rabbitmq.expiration", Kind::Text),
    (MESSAGE_ID, Kind::Text),
    ("rabbitmq.timestamp", Kind::Timestamp),
    ("rabbitmq.type", Kind::Text),
    ("rabbitmq.user.id", Kind::Text),
    ("rabbitmq.app.id", Kind::Text),
];

/// The headers for a record. An absent property has a null header.
#[derive(Default)]
pub(crate) struct Properties {
    pub(crate) headers: Vec<(Cow<'static, str>, Option<Vec<u8>>)>,
}

impl Properties {
    /// Returns `None` if the bytes are malformed or nested too deeply.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (mut cursor, mut headers) = (Cursor(bytes), Vec::with_capacity(PROPERTIES.len()));
        let flags = u16::from_be_bytes(cursor.array()?);
        for (index, (name, kind)) in PROPERTIES.into_iter().enumerate() {
            let is_present = flags & (0x8000 >> index) != 0;
            let value = match kind {
                Kind::Table => {
                    let mut table = Cursor(if is_present { cursor.long_string()? } else { &[] });
                    while !table.0.is_empty() {
                        headers.push((format!("{name}{}", table.name()?).into(), table.header_value()?));
                    }
                    continue;
                }
                _ if !is_present => None,
                Kind::Text => Some(cursor.short_string()?.to_vec()),
                Kind::Octet => Some(cursor.octet()?.to_string().into()),
                Kind::Timestamp => Some(u64::from_be_bytes(cursor.array()?).to_string().into()),
            };
            headers.push((name.into(), value));
        }
        Some(Self { headers })
    }

    pub(crate) fn message_id(&self) -> Option<&[u8]> {
        self.get(MESSAGE_ID)
    }

    /// Returns how often a quorum queue has delivered the message before.
    pub(crate) fn delivery_count(&self) -> Option<u64> {
        str::from_utf8(self.get("rabbitmq.header.x-delivery-count")?).ok()?.parse().ok()
    }

    fn get(&self, header: &str) -> Option<&[u8]> {
        self.headers.iter().find(|(name, _)| name == header)?.1.as_deref()
    }
}

/// Reads AMQP values from the front of a slice. Each method returns `None` if its value is incomplete.
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    pub(crate) fn octet(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(crate) fn short_string(&mut self) -> Option<&'a [u8]> {
        let length = usize::from(self.octet()?);
        self.0.split_off(..length)
    }

    fn long_string(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_be_bytes(self.array()?) as usize;
        self.0.split_off(..length)
    }

    fn name(&mut self) -> Option<Cow<'a, str>> {
        self.short_string().map(String::from_utf8_lossy)
    }

    /// Keeps strings and byte arrays unchanged, and writes other values as text.
    fn header_value(&mut self) -> Option<Option<Vec<u8>>> {
        if let [b'S' | b'x', rest @ ..] = self.0 {
            self.0 = rest;
            return Some(Some(self.long_string()?.to_vec()));
        }
        Some(match self.field(0)? {
            Json::Null => None,
            Json::String(text) => Some(text.into()),
            other => Some(other.to_string().into()),
        })
    }

    /// Reads a field value, with the type codes of RabbitMQ's errata to the specification.
    fn field(&mut self, depth: usize) -> Option<Json> {
        Some(match self.octet()? {
            b'V' => Json::Null,
            b't' => (self.octet()? != 0).into(),
            b'b' => i8::from_be_bytes(self.array()?).into(),
            b'B' => self.octet()?.into(),
            b's' => i16::from_be_bytes(self.array()?).into(),
            b'u' => u16::from_be_bytes(self.array()?).into(),
            b'I' => i32::from_be_bytes(self.array()?).into(),
            b'i' => u32::from_be_bytes(self.array()?).into(),
            b'l' | b'L' => i64::from_be_bytes(self.array()?).into(),
            b'T' => u64::from_be_bytes(self.array()?).into(),
            b'f' => float(f32::from_be_bytes(self.array()?).to_string().parse().ok()?),
            b'd' => float(f64::from_be_bytes(self.array()?)),
            b'D' => {
                let scale = self.octet()?;
                float(format!("{}e-{scale}", i32::from_be_bytes(self.array()?)).parse().ok()?)
            }
            b'S' | b'x' => String::from_utf8_lossy(self.long_string()?).into(),
            b'A' if depth < DEPTH_MAX => self.items(|array| array.field(depth + 1))?,
            b'F' if depth < DEPTH_MAX => self.items(|table| Some((table.name()?, table.field(depth + 1)?)))?,
            _ => return None,
        })
    }

    fn items<T, C: FromIterator<T>>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<C> {
        let mut items = Cursor(self.long_string()?);
        std::iter::from_fn(|| (!items.0.is_empty()).then(|| read(&mut items))).collect()
    }
}

fn float(number: f64) -> Json {
    if number.is_finite() { number.into() } else { number.to_string().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sized(prefix: &[u8], content: &[u8]) -> Vec<u8> {
        [prefix, &(content.len() as u32).to_be_bytes(), content].concat()
    }

    fn header(field: &[u8]) -> Option<String> {
        let properties = Properties::parse(&sized(&[0x20, 0], &[b"\x01h", field].concat()))?;
        let (_, value) = properties.headers.into_iter().find(|(name, _)| name == "rabbitmq.header.h")?;
        String::from_utf8(value?).ok()
    }

    #[test]
    fn numbers_keep_their_sign_and_digits() {
        for (field, text) in [
            (&b"b\xff"[..], "-1"),
            (b"B\xff", "255"),
            (b"s\xff\xfe", "-2"),
            (b"u\xff\xfe", "65534"),
            (b"i\xff\xff\xff\xff", "4294967295"),
            (b"f\x3d\xcc\xcc\xcd", "0.1"),
            (b"d\x7f\xf8\0\0\0\0\0\0", "NaN"),
            (b"D\x02\0\0\x01\x3a", "3.14"),
        ] {
            assert_eq!(header(field).as_deref(), Some(text));
            assert_eq!(header(&field[..field.len() - 1]), None);
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| (0..depth).fold(b"V".to_vec(), |inner, _| sized(b"A", &inner));
        assert_eq!(header(&nested(2)).unwrap(), "[[null]]");
        assert!(header(&nested(DEPTH_MAX)).is_some());
        assert!(header(&nested(DEPTH_MAX + 1)).is_none());
    }
}
