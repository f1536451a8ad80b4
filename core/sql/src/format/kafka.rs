//! The format KAFKA: big-endian numbers, UTF-8 and plain bytes.

use crate::error::DataError;
use crate::types::SqlType;
use crate::value::Value;

pub(super) fn read(bytes: &[u8], ty: &SqlType) -> Result<Value, DataError> {
    let wrong_length =
        |_| DataError::new(format!("{} bytes are not {} in the format KAFKA", bytes.len(), ty.with_article()));
    Ok(match ty {
        SqlType::Int => Value::Int(i32::from_be_bytes(bytes.try_into().map_err(wrong_length)?)),
        SqlType::BigInt => Value::BigInt(i64::from_be_bytes(bytes.try_into().map_err(wrong_length)?)),
        SqlType::Double => Value::Double(f64::from_be_bytes(bytes.try_into().map_err(wrong_length)?)),
        SqlType::String => Value::string(String::from_utf8_lossy(bytes)),
        _ => Value::bytes(bytes),
    })
}

pub(super) fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Int(number) => out.extend(number.to_be_bytes()),
        Value::BigInt(number) => out.extend(number.to_be_bytes()),
        Value::Double(number) => out.extend(number.to_be_bytes()),
        _ => out.extend_from_slice(value.as_bytes()),
    }
}
