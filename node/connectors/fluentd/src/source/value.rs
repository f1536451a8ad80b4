//! Converts MessagePack to Connect's types, and writes them as JSON.

use std::borrow::Cow;

use tidelog_spi::json::base64;

use crate::msgpack::{DEPTH_MAX, Reader, Token};

/// A token with the type that it has in a record.
pub(super) enum Item<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    Text(Cow<'a, str>),
    Bytes(&'a [u8]),
    Array(u32),
    Map(u32),
}

impl<'a> Item<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, String> {
        Ok(match reader.token()? {
            Token::Nil => Self::Null,
            Token::Boolean(value) => Self::Boolean(value),
            Token::Integer(n) => i64::try_from(n).map_or_else(|_| Self::Text(n.to_string().into()), Self::Integer),
            Token::Float(value) if value.is_finite() => Self::Float(value),
            Token::Float(value) => Self::Text(value.to_string().into()),
            // Ruby sends text without a declared encoding as `bin`, and older senders send bytes as `str`.
            Token::Str(bytes) | Token::Bin(bytes) => {
                str::from_utf8(bytes).map_or(Self::Bytes(bytes), |text| Self::Text(text.into()))
            }
            token @ Token::Ext(_, bytes) => token.event_time().map_or(Self::Bytes(bytes), Self::Integer),
            Token::Array(length) => Self::Array(length),
            Token::Map(length) => Self::Map(length),
        })
    }
}

/// Reads the key of a map as a field name.
pub(super) fn read_name<'a>(reader: &mut Reader<'a>) -> Result<Cow<'a, str>, String> {
    Ok(match Item::read(reader)? {
        Item::Text(text) => text,
        Item::Null => "null".into(),
        Item::Boolean(value) => value.to_string().into(),
        Item::Integer(value) => value.to_string().into(),
        Item::Float(value) => value.to_string().into(),
        Item::Bytes(bytes) => base64(bytes).into(),
        Item::Array(_) | Item::Map(_) => return Err("the key of a map must not be an array or a map".to_owned()),
    })
}

pub(super) fn to_json(mut reader: Reader<'_>) -> Result<Vec<u8>, String> {
    let mut json = Vec::with_capacity(reader.0.len() + reader.0.len() / 2);
    write(&mut reader, 0, &mut json).map(|()| json)
}

fn write(reader: &mut Reader<'_>, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
    let written = match Item::read(reader)? {
        _ if depth > DEPTH_MAX => return Err(format!("the record has more than {DEPTH_MAX} levels")),
        Item::Null => serde_json::to_writer(out, &()),
        Item::Boolean(value) => serde_json::to_writer(out, &value),
        Item::Integer(value) => serde_json::to_writer(out, &value),
        Item::Float(value) => serde_json::to_writer(out, &value),
        Item::Text(text) => serde_json::to_writer(out, &text),
        Item::Bytes(bytes) => serde_json::to_writer(out, &base64(bytes)),
        ref item @ (Item::Array(length) | Item::Map(length)) => {
            let is_map = matches!(item, Item::Map(_));
            out.push(if is_map { b'{' } else { b'[' });
            for index in 0..length {
                out.extend((index > 0).then_some(b','));
                if is_map {
                    serde_json::to_writer(&mut *out, &read_name(reader)?).map_err(|error| error.to_string())?;
                    out.push(b':');
                }
                write(reader, depth + 1, out)?;
            }
            out.push(if is_map { b'}' } else { b']' });
            Ok(())
        }
    };
    written.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msgpack::packed;

    #[test]
    fn json_survives_a_round_trip_with_its_field_order() {
        let json = r#"{"z":[-1,-100,-1000,-100000,-9223372036854775808,200,70000,1.5],"a":{"é\n":null},"b":[true,{}]}"#;
        assert_eq!(to_json(Reader(&packed(json))).unwrap(), json.as_bytes());
    }

    #[test]
    fn deep_nesting_is_an_error() {
        assert!(to_json(Reader(&[0x91; 100_000])).unwrap_err().contains("levels"));
    }
}
