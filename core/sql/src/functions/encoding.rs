//! Functions that convert between bytes, text and numbers.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};

use super::function::{Call, Function, Outcome, scalar};
use crate::cast;
use crate::error::{DataError, excerpt};
use crate::value::Value;

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("BIGINT_FROM_BYTES", "bytes BYTES, order STRING? -> BIGINT", "Like INT_FROM_BYTES, for 8 bytes.",
        &["BIGINT_FROM_BYTES(TO_BYTES('0000000100000000', 'hex')) == 4294967296"],
        |args, _| ordered(args).map(|bytes| Value::BigInt(i64::from_be_bytes(bytes)))),
    scalar("CHR", "code INT -> STRING; escape STRING -> STRING", "Returns the character with a Unicode code point.",
        &[r#"CHR(8364) == "€""#, r#"CHR('\u0041') == "A""#], chr),
    scalar("DOUBLE_FROM_BYTES", "bytes BYTES, order STRING? -> DOUBLE", "Like INT_FROM_BYTES, for 8 bytes of IEEE 754.",
        &["DOUBLE_FROM_BYTES(TO_BYTES('3ff8000000000000', 'hex')) == 1.5"],
        |args, _| ordered(args).map(|bytes| Value::Double(f64::from_be_bytes(bytes)))),
    scalar("ENCODE", "text STRING, from STRING, to STRING -> STRING", "Converts between two encodings of TO_BYTES.",
        &[r#"ENCODE('hi?', 'utf8', 'hex') == "68693f""#],
        |args, _| to_text(&to_bytes(args[0].as_str(), &args[1])?, &args[2]).map(Value::string)),
    scalar("FROM_BYTES", "bytes BYTES, encoding STRING -> STRING", "The inverse of TO_BYTES.",
        &[r#"FROM_BYTES(TO_BYTES('hi?', 'utf8'), 'hex') == "68693F""#], from_bytes),
    scalar("INT_FROM_BYTES", "bytes BYTES, order STRING? -> INT",
        "Reads 4 bytes. The order is `BIG_ENDIAN`, which is the default, or `LITTLE_ENDIAN`.",
        &["INT_FROM_BYTES(TO_BYTES('01010000', 'hex'), 'LITTLE_ENDIAN') == 257"],
        |args, _| ordered(args).map(|bytes| Value::Int(i32::from_be_bytes(bytes)))),
    scalar("MD5", "text STRING -> STRING", "Returns the MD5 hash in hex.",
        &[r#"MD5('a') == "0cc175b9c0f1b6a831c399e269772661""#],
        |args, _| Ok(Value::string(hex::encode(Md5::digest(args[0].as_bytes()))))),
    scalar("TO_BYTES", "text STRING, encoding STRING -> BYTES", "Reads text as `hex`, `base64`, `utf8` or `ascii`.",
        &[r#"TO_BYTES('6869', 'hex') == "aGk=""#], |args, _| to_bytes(args[0].as_str(), &args[1]).map(Value::bytes)),
    scalar("UUID", "bytes BYTES? -> STRING",
        "Formats 16 bytes as a UUID, or returns a random one. It is not fit for secrets.",
        &["LEN(UUID()) == 36",
            r#"UUID(TO_BYTES('0123456789abcdef', 'ascii')) == "30313233-3435-3637-3839-616263646566""#], uuid),
];

fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let quoted = text.strip_prefix(['x', 'X']).and_then(|text| text.strip_prefix('\'')?.strip_suffix('\''));
    let digits = match text.strip_prefix("0x") {
        Some(digits) => format!("{}{digits}", "0".repeat(digits.len() % 2)),
        None => quoted.unwrap_or(text).to_owned(),
    };
    hex::decode(digits).ok()
}

fn unknown(encoding: &str) -> DataError {
    DataError::new(format!("unknown encoding '{}': use hex, base64, utf8 or ascii", excerpt(encoding)))
}

fn to_bytes(text: &str, encoding: &Value) -> Result<Vec<u8>, DataError> {
    let encoding = encoding.as_str().to_lowercase();
    let bytes = match &*encoding {
        "hex" => parse_hex(text),
        "base64" => cast::parse_base64(text),
        "utf8" => Some(text.into()),
        "ascii" => Some(text.chars().map(|it| if it.is_ascii() { it as u8 } else { b'?' }).collect()),
        other => return Err(unknown(other)),
    };
    bytes.ok_or_else(|| DataError::new(format!("'{}' is not {encoding}", excerpt(text))))
}

fn to_text(bytes: &[u8], encoding: &Value) -> Result<String, DataError> {
    Ok(match &*encoding.as_str().to_lowercase() {
        "hex" => hex::encode(bytes),
        "base64" => BASE64_STANDARD.encode(bytes),
        "utf8" => String::from_utf8_lossy(bytes).into_owned(),
        "ascii" => bytes.iter().map(|it| if it.is_ascii() { char::from(*it) } else { '\u{fffd}' }).collect(),
        other => return Err(unknown(other)),
    })
}

fn from_bytes(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let text = to_text(args[0].as_bytes(), &args[1])?;
    Ok(Value::string(if args[1].as_str().eq_ignore_ascii_case("hex") { text.to_uppercase() } else { text }))
}

/// Returns the bytes of a number in big-endian order.
fn ordered<const N: usize>(args: &[Value]) -> Result<[u8; N], DataError> {
    let given = args[0].as_bytes();
    let wrong_length = |_| DataError::new(format!("expected {N} bytes, but found {}", given.len()));
    let mut bytes: [u8; N] = given.try_into().map_err(wrong_length)?;
    match args.get(1).map(|order| order.as_str().to_uppercase()).as_deref() {
        None | Some("BIG_ENDIAN") => {}
        Some("LITTLE_ENDIAN") => bytes.reverse(),
        Some(_) => return Err(DataError::new("the order must be BIG_ENDIAN or LITTLE_ENDIAN")),
    }
    Ok(bytes)
}

fn chr(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let text = match &args[0] {
        Value::String(text) if text.starts_with("\\u") => serde_json::from_str(&format!("\"{text}\"")).ok(),
        Value::Int(code) => char::from_u32(code.cast_unsigned()).map(String::from),
        _ => None,
    };
    Ok(text.map_or(Value::Null, Value::string))
}

fn uuid(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let bytes = if args.is_empty() {
        let high = (call.cx.random() & !0xf000) | 0x4000;
        let low = (call.cx.random() >> 2) | (1 << 63);
        ((u128::from(high) << 64) | u128::from(low)).to_be_bytes()
    } else {
        ordered(args)?
    };
    Ok(Value::string([0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range])).join("-")))
}
