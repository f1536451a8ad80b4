//! Reads the names, the validity and the uses of X.509 certificates. Nothing here verifies a signature.

use std::net::IpAddr;

use jiff::Timestamp;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::x509::{AttributeTypeAndValue, X509Name, X509Version};

use crate::der::{self, BIT_STRING, SEQUENCE};
use crate::error::StoreError;

/// The fix for a certificate that names its host only in the common name.
pub const ADD_NAMES: &str = "issue it again with a subjectAltName extension (openssl x509: `-extfile` or \
                                    `-copy_extensions copy`; keytool: `-ext SAN=DNS:HOST`)";

/// The commands that replace a version 1 certificate, which no library of tidelog can verify.
pub(crate) const REISSUE: &str = "issue it again for the same key, as version 3: `openssl x509 -x509toreq -in OLD.crt -signkey \
                           KEY -out new.csr` (for a Java store: `keytool -certreq -keystore STORE -alias ALIAS -file \
                           new.csr`), then `echo subjectAltName=DNS:HOST > new.ext`, then `openssl x509 -req -in \
                           new.csr -CA CA.crt -CAkey CA.key -CAcreateserial -days 365 -extfile new.ext -out NEW.crt` \
                           (and `keytool -importcert -keystore STORE -alias ALIAS -file NEW.crt`)";

/// The side of a handshake that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// The public key of a certificate.
pub(crate) struct PublicKey {
    /// The content of the algorithm identifier.
    pub(crate) algorithm: Vec<u8>,
    pub(crate) bytes: Vec<u8>,
}

/// The attribute types that have a name in RFC 2253.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, StoreError> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|_| StoreError::DamagedCertificate)
}

/// Checks that the certificate is valid now.
pub(crate) fn check_validity(certificate: &[u8]) -> Result<(), StoreError> {
    let parsed = parse(certificate)?;
    let now = Timestamp::now().as_second();
    let (from, until) = (parsed.validity().not_before.timestamp(), parsed.validity().not_after.timestamp());
    if now > until {
        Err(StoreError::Expired(name(parsed.subject()), until))
    } else if now < from {
        Err(StoreError::NotValidYet(name(parsed.subject()), from))
    } else {
        Ok(())
    }
}

/// Formats seconds since the Unix epoch for a message.
pub fn date(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX).to_string()
}

/// Returns the end of the validity, in seconds since the Unix epoch.
pub fn expiry(certificate: &[u8]) -> Option<u64> {
    parse(certificate).ok()?.validity().not_after.timestamp().try_into().ok()
}

/// Returns whether the certificate may issue others. A version 1 root has no extension that could state this.
pub(crate) fn is_authority(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|it| {
        it.is_ca() || (it.version() == X509Version::V1 && it.subject().as_raw() == it.issuer().as_raw())
    })
}

/// Returns whether the certificate has a subjectAltName extension.
pub fn has_alternative_names(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|parsed| matches!(parsed.subject_alternative_name(), Ok(Some(_))))
}

/// Returns whether the certificate is older than X.509 version 3.
pub(crate) fn is_version_1(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.version() != X509Version::V3)
}

/// Returns whether the subject and the issuer are the same.
pub(crate) fn is_self_issued(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|parsed| name(parsed.subject()) == name(parsed.issuer()))
}

/// Returns whether `issuer` has the name, and the key id if both have one, that `certificate` gives for its issuer.
pub fn names_as_issuer(certificate: &[u8], issuer: &[u8]) -> bool {
    let (Ok(certificate), Ok(issuer)) = (parse(certificate), parse(issuer)) else { return false };
    let key_id = issuer.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    is_issued_by(&certificate, issuer.subject(), key_id)
}

/// Returns whether both certificates give the same name for their issuer, and the same key id if both give one.
pub(crate) fn have_same_issuer(one: &[u8], other: &[u8]) -> bool {
    let (Ok(one), Ok(other)) = (parse(one), parse(other)) else { return false };
    is_issued_by(&one, other.issuer(), issuer_key_id(&other))
}

fn is_issued_by(certificate: &X509Certificate<'_>, issuer: &X509Name<'_>, key_id: Option<&[u8]>) -> bool {
    name(certificate.issuer()) == name(issuer) && issuer_key_id(certificate).zip(key_id).is_none_or(|(a, b)| a == b)
}

fn issuer_key_id<'a>(certificate: &X509Certificate<'a>) -> Option<&'a [u8]> {
    certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
        _ => None,
    })
}

/// Returns whether the key usage extensions allow this use. Java and OpenSSL check both extensions.
pub(crate) fn allows(certificate: &[u8], usage: Usage) -> bool {
    let Ok(parsed) = parse(certificate) else { return false };
    let may_sign = parsed.key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.digital_signature()));
    let has_purpose = parsed.extended_key_usage().is_ok_and(|it| {
        it.is_none_or(|it| if usage == Usage::Server { it.value.server_auth } else { it.value.client_auth })
    });
    may_sign && has_purpose
}

/// A damaged certificate counts as constrained.
pub(crate) fn has_name_constraints(certificate: &[u8]) -> bool {
    !parse(certificate).is_ok_and(|parsed| matches!(parsed.name_constraints(), Ok(None)))
}

pub(crate) fn public_key_info(certificate: &[u8]) -> Option<SubjectPublicKeyInfoDer<'static>> {
    Some(parse(certificate).ok()?.public_key().raw.to_vec().into())
}

pub(crate) fn public_key(certificate: &[u8]) -> Option<PublicKey> {
    let info = public_key_info(certificate)?;
    let [(SEQUENCE, algorithm), (BIT_STRING, [0, bytes @ ..])] = der::fields(&info)?[..] else { return None };
    Some(PublicKey { algorithm: algorithm.to_vec(), bytes: bytes.to_vec() })
}

/// Returns the DNS names and the IP addresses in the subjectAltName extension.
pub fn hosts(certificate: &[u8]) -> Vec<String> {
    let Ok(parsed) = parse(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}

/// Returns the name that Java and OpenSSL take for the host if the certificate has no DNS name: its last common name.
pub fn fallback_host(certificate: &[u8]) -> Option<String> {
    let parsed = parse(certificate).ok()?;
    let names = parsed.subject_alternative_name().ok()?.map_or(&[][..], |it| &it.value.general_names);
    if names.iter().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return None;
    }
    let value = parsed.subject().iter_common_name().last()?.attr_value();
    text(value.tag(), value.data)
}

/// Returns whether a name from a certificate, which may start with a wildcard label, stands for `host`.
pub fn covers(name: &str, host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return name.parse() == Ok(address);
    }
    let domains = name.strip_prefix("*.").zip(host.split_once('.'));
    name.eq_ignore_ascii_case(host)
        || domains.is_some_and(|(domain, (_, rest))| domain.contains('.') && domain.eq_ignore_ascii_case(rest))
}

pub(crate) fn has_common_name(certificate: &[u8], name: &str) -> bool {
    let matches =
        |attribute: &AttributeTypeAndValue<'_>| attribute.as_str().is_ok_and(|it| it.eq_ignore_ascii_case(name));
    parse(certificate).is_ok_and(|parsed| parsed.subject().iter_common_name().any(matches))
}

/// Returns the subject as Java's `X500Principal.getName` prints it (RFC 2253). Kafka's ACLs contain this text.
pub fn subject(certificate: &[u8]) -> Result<String, String> {
    parse(certificate).map(|parsed| name(parsed.subject())).map_err(|error| error.to_string())
}

/// Returns the type, the tag of the string type, and the text of each attribute of the subject that has a text.
pub fn subject_attributes(certificate: &[u8]) -> Vec<(Vec<u64>, u32, String)> {
    let Ok(parsed) = parse(certificate) else { return Vec::new() };
    let attribute = |attribute: &AttributeTypeAndValue<'_>| {
        let value = attribute.attr_value();
        Some((attribute.attr_type().iter()?.collect(), value.tag().0, text(value.tag(), value.data)?))
    };
    parsed.subject().iter_attributes().filter_map(attribute).collect()
}

/// Returns the issuer for a message.
pub(crate) fn issuer(certificate: &[u8]) -> String {
    parse(certificate).map(|parsed| name(parsed.issuer())).unwrap_or_default()
}

/// Returns the issuer as it is encoded, with the header of its sequence.
pub(crate) fn encoded_issuer(certificate: &[u8]) -> Option<Vec<u8>> {
    Some(parse(certificate).ok()?.issuer().as_raw().to_vec())
}

fn name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> =
        name.iter().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(text(value.tag(), value.data)) {
        return format!("{keyword}={}", escape(&text));
    }
    let tag = value.header.raw_tag().and_then(|tag| tag.first().copied()).unwrap_or_default();
    let digits = hex::encode(der::encode(tag, &[value.data]));
    format!("{}=#{digits}", keyword.unwrap_or(&oid))
}

/// Decodes a string without replacing invalid characters, which would give different subjects one principal.
fn text(tag: Tag, bytes: &[u8]) -> Option<String> {
    match tag {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const PADDING: [char; 2] = [' ', '\r'];
    let unpadded = text.len() - text.trim_start_matches(PADDING).len()..text.trim_end_matches(PADDING).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !unpadded.contains(&at) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}
