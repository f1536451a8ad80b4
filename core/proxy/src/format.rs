//! The embedded formats, which define how a key or value appears in JSON.

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::PAD_INDIFFERENT;
use bytes::Bytes;
use tidelog_schemas::SchemaType;

use crate::json::Raw;
use crate::response::{Error, quote};

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: LazyLock<base64::engine::Simd> = LazyLock::new(|| base64::engine::Simd::standard(PAD_INDIFFERENT));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: LazyLock<base64::engine::GeneralPurpose> =
    LazyLock::new(|| base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, PAD_INDIFFERENT));

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Binary,
    Json,
    /// Only in API v3.
    String,
    Schema(SchemaType),
}

/// Each format with its name and its media type in API v2.
const FORMATS: [(Format, &str, &str); 6] = [
    (Format::Binary, "BINARY", "application/vnd.kafka.binary.v2+json"),
    (Format::Json, "JSON", "application/vnd.kafka.json.v2+json"),
    (Format::Schema(SchemaType::Avro), "AVRO", "application/vnd.kafka.avro.v2+json"),
    (Format::Schema(SchemaType::Protobuf), "PROTOBUF", "application/vnd.kafka.protobuf.v2+json"),
    (Format::Schema(SchemaType::Json), "JSONSCHEMA", "application/vnd.kafka.jsonschema.v2+json"),
    (Format::String, "STRING", "application/json"),
];

impl Format {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        FORMATS.iter().find(|known| known.1.eq_ignore_ascii_case(name)).map(|known| known.0)
    }

    /// Parameters such as `charset` are ignored.
    pub(crate) fn from_media_type(text: &str) -> Option<Self> {
        let name = text.split(';').next()?.trim();
        FORMATS.iter().find(|known| known.0 != Self::String && known.2.eq_ignore_ascii_case(name)).map(|known| known.0)
    }

    pub(crate) fn name(self) -> &'static str {
        FORMATS.iter().find(|known| known.0 == self).map_or("", |known| known.1)
    }

    pub(crate) fn media_type(self) -> &'static str {
        FORMATS.iter().find(|known| known.0 == self).map_or("", |known| known.2)
    }

    /// Converts `value`, which is a part of `body`. For a format with a schema, the result is still JSON.
    pub(crate) fn to_bytes(self, value: Raw<'_>, body: &Bytes) -> Result<Bytes, Error> {
        let text = match self {
            Self::Binary => {
                let text = value.string()?;
                let decoded = BASE64.decode(text.as_bytes());
                return decoded.map(Bytes::from).map_err(|_| Error::invalid(format!("{} is not base64", quote(&text))));
            }
            Self::Json => value.compact(),
            Self::String => value.string()?,
            Self::Schema(_) => Cow::Borrowed(value.text()),
        };
        Ok(match text {
            Cow::Borrowed(part) => body.slice_ref(part.as_bytes()),
            Cow::Owned(text) => text.into(),
        })
    }
}

/// Appends bytes as a JSON string.
pub(crate) fn write_base64(bytes: &[u8], out: &mut String) {
    out.push('"');
    BASE64.encode_string(bytes, out);
    out.push('"');
}
