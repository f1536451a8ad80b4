//! Splits and writes values in ASN.1's Distinguished Encoding Rules.

use x509_parser::asn1_rs::{Any, FromBer as _};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
/// `[0] EXPLICIT`.
pub(crate) const EXPLICIT_0: u8 = 0xa0;
pub(crate) const EXPLICIT_1: u8 = 0xa1;
/// The bit of a tag whose value consists of other values.
pub(crate) const CONSTRUCTED: u8 = 0x20;

/// The tag and the content of a value.
pub(crate) type Element<'a> = (u8, &'a [u8]);

/// Returns the first value and the bytes after it. It also reads the Basic Encoding Rules.
pub(crate) fn first(bytes: &[u8]) -> Option<(Element<'_>, &[u8])> {
    let (rest, value) = Any::from_ber(bytes).ok()?;
    Some(((*bytes.first()?, value.data), rest))
}

/// Splits a concatenation of values.
pub(crate) fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut elements = Vec::new();
    while !bytes.is_empty() {
        let (element, rest) = first(bytes)?;
        elements.push(element);
        bytes = rest;
    }
    Some(elements)
}

/// Returns the fields of the sequence at the start of `bytes`.
pub(crate) fn fields(bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let ((SEQUENCE, content), _) = first(bytes)? else { return None };
    elements(content)
}

/// Encodes a value whose content is the concatenation of `parts`.
pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut encoded = vec![tag];
    if content.len() < 0x80 {
        encoded.push(content.len() as u8);
    } else {
        let length = &content.len().to_be_bytes()[content.len().leading_zeros() as usize / 8..];
        encoded.push(0x80 | length.len() as u8);
        encoded.extend(length);
    }
    encoded.extend(content);
    encoded
}
