//! Structure-aware mutation of protobuf messages.
//!
//! The result is well formed but wrong, like data that a buggy broker writes with a valid checksum. Random bit flips
//! rarely get past a parser, so this module changes whole fields, at any depth. It has no schema: any bytes that parse
//! as a message are treated as one.

use bytes::Bytes;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use tidelog_protocol::rng::Rng;

/// All field tags in tidelog's messages are lower than this.
const TAGS: u32 = 16;

/// The fields of a message with their tags, in encoding order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Message(Vec<(u32, Value)>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Value {
    Number(u64),
    Fixed([u8; 8]),
    Message(Message),
    /// A string, an id, or packed numbers.
    Bytes(Vec<u8>),
}

impl Message {
    /// Parses a message. Returns `None` unless encoding the result reproduces `bytes` exactly.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let (mut fields, mut rest) = (Vec::new(), bytes);
        while !rest.is_empty() {
            let (tag, kind) = decode_key(&mut rest).ok().filter(|(tag, _)| *tag < TAGS)?;
            let value = match kind {
                WireType::Varint => Value::Number(decode_varint(&mut rest).ok()?),
                WireType::SixtyFourBit => Value::Fixed(rest.split_off(..8)?.try_into().ok()?),
                WireType::LengthDelimited => {
                    let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                    let inner = rest.split_off(..len)?;
                    Self::read(inner).map_or_else(|| Value::Bytes(inner.to_vec()), Value::Message)
                }
                WireType::ThirtyTwoBit | WireType::StartGroup | WireType::EndGroup => return None,
            };
            fields.push((tag, value));
        }
        Some(Self(fields)).filter(|message| message.write() == bytes)
    }

    pub(crate) fn write(&self) -> Bytes {
        let mut bytes = Vec::new();
        for (tag, value) in &self.0 {
            let delimited = |inner: &[u8], bytes: &mut Vec<u8>| {
                encode_key(*tag, WireType::LengthDelimited, bytes);
                encode_varint(inner.len() as u64, bytes);
                bytes.extend_from_slice(inner);
            };
            match value {
                Value::Number(number) => {
                    encode_key(*tag, WireType::Varint, &mut bytes);
                    encode_varint(*number, &mut bytes);
                }
                Value::Fixed(fixed) => {
                    encode_key(*tag, WireType::SixtyFourBit, &mut bytes);
                    bytes.extend_from_slice(fixed);
                }
                Value::Message(inner) => delimited(&inner.write(), &mut bytes),
                Value::Bytes(inner) => delimited(inner, &mut bytes),
            }
        }
        bytes.into()
    }

    /// Returns the number with this tag, or 0 if there is none.
    pub(crate) fn number(&self, tag: u32) -> u64 {
        let number = |(at, value): &(u32, Value)| match value {
            Value::Number(number) if *at == tag => Some(*number),
            _ => None,
        };
        self.0.iter().find_map(number).unwrap_or(0)
    }

    /// Returns the first nested message with this tag.
    pub(crate) fn message(&self, tag: u32) -> Option<&Self> {
        self.0.iter().find_map(|(at, value)| match value {
            Value::Message(inner) if *at == tag => Some(inner),
            _ => None,
        })
    }

    /// Returns a copy in which the field with this tag is set to `number`.
    pub(crate) fn with(&self, tag: u32, number: u64) -> Self {
        let mut other = self.clone();
        other.set(tag, Value::Number(number));
        other
    }

    /// Returns a copy with a field that only a later version could define.
    pub(crate) fn with_unknown_field(&self) -> Self {
        self.with(TAGS, 1)
    }

    fn set(&mut self, tag: u32, value: Value) {
        self.0.retain(|(at, _)| *at != tag);
        // Protobuf omits fields whose value is zero.
        if value != Value::Number(0) {
            self.0.insert(self.0.partition_point(|(at, _)| *at < tag), (tag, value));
        }
    }

    /// Changes one field at any depth. `similar` holds messages of the same type. Copying a value from one of them
    /// violates uniqueness constraints.
    pub(crate) fn mutate(&mut self, similar: &[&Self], rng: &mut Rng) {
        let others: Vec<&(u32, Value)> = similar.iter().flat_map(|message| &message.0).collect();
        let at = rng.below(self.0.len() as u64) as usize;
        let Some((tag, value)) = self.0.get_mut(at) else { return self.add(rng) };
        let (tag, roll) = (*tag, rng.below(12));
        let same_field = others.iter().filter(|(other, _)| *other == tag).map(|(_, value)| value);
        match (value, roll) {
            (Value::Message(inner), 0..=9) if roll > 0 || rng.per_mille(500) => {
                let similar =
                    same_field.filter_map(|value| if let Value::Message(it) = value { Some(it) } else { None });
                inner.mutate(&similar.collect::<Vec<_>>(), rng);
            }
            (_, 0) => drop(self.0.remove(at)),
            (_, 1 | 10) => self.add(rng),
            (Value::Message(_), _) if rng.per_mille(500) => self.0.insert(at, self.0[at].clone()),
            (value, 2 | 3 | 11) => {
                if let Some(other) = rng.pick(&same_field.collect::<Vec<_>>()) {
                    value.clone_from(other);
                }
            }
            (Value::Number(number), _) => {
                let other = Value::Number(near(*number, rng));
                self.set(tag, other);
            }
            (Value::Bytes(bytes), _) => mutate_bytes(bytes, rng),
            (Value::Fixed(fixed), _) => fixed[0] ^= 1,
            (Value::Message(_), _) => {}
        }
    }

    /// Sets a random tag, which may be unused, to a small number or to the value of another field.
    fn add(&mut self, rng: &mut Rng) {
        let highest = self.0.last().map_or(0, |(tag, _)| *tag);
        let tag = rng.between(1, u64::from(highest) + 2) as u32;
        let value = match rng.pick(&self.0).filter(|_| rng.per_mille(700)) {
            Some((_, Value::Bytes(bytes))) if rng.per_mille(500) => {
                Value::Bytes(bytes.iter().copied().take(1).collect())
            }
            Some((_, value)) => value.clone(),
            None => Value::Number(near(1, rng)),
        };
        self.set(tag, value);
    }
}

/// Returns zero, a number close to `number`, or a boundary value of an integer type.
fn near(number: u64, rng: &mut Rng) -> u64 {
    let step = [1, 1, 2, 1_024][rng.below(4) as usize];
    match rng.below(8) {
        0 => 0,
        1 => [1 << 15, 1 << 16, 1 << 31, u64::from(u32::MAX), 1 << 63, u64::MAX][rng.below(6) as usize],
        2..=4 => number.wrapping_add(step),
        _ => number.wrapping_sub(step),
    }
}

/// Changes one character of a string or one element of a packed list, or zeroes all bytes.
fn mutate_bytes(bytes: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.below(bytes.len() as u64) as usize;
    let Some(byte) = bytes.get(at).copied() else { return bytes.push(1) };
    match rng.below(8) {
        0 => drop(bytes.remove(at)),
        1 => bytes.insert(at, byte),
        2 => bytes[at] = *rng.pick(bytes).expect("bytes is not empty"),
        3 => bytes[at] = [0, b'.', b'_', b'/', 0x7f][rng.below(5) as usize],
        4 => bytes.fill(0),
        5 => encode_varint(near(bytes.last().map_or(0, |last| u64::from(*last)), rng), bytes),
        _ => bytes[at] = near(byte.into(), rng) as u8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number and two nested messages, each with a number and a string.
    const SAMPLE: &[u8] = b"\x08\x03\x12\x06\x08\x01\x12\x02ox\x12\x06\x08\x02\x12\x02ow";

    #[test]
    fn read_rejects_a_truncated_message() {
        let message = Message::read(SAMPLE).expect("the sample is a valid message");
        assert_eq!((message.number(1), message.message(2).map(|inner| inner.number(1))), (3, Some(1)));
        assert_eq!(Message::read(&SAMPLE[..SAMPLE.len() - 1]), None);
    }

    #[test]
    fn mutation_copies_values_between_similar_messages() {
        let (message, mut rng) = (Message::read(SAMPLE).expect("the sample is a valid message"), Rng::stream(1, &[]));
        let mutated = |_| {
            let mut mutated = message.clone();
            mutated.mutate(&[&message], &mut rng);
            mutated.write()
        };
        let all: Vec<Bytes> = (0..500).map(mutated).collect();
        assert!(all.iter().any(|bytes| bytes == &b"\x08\x03\x12\x06\x08\x01\x12\x02ox\x12\x06\x08\x02\x12\x02ox"[..]));
    }
}
