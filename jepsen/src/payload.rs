//! Record contents: a number that is unique within the run, random extras, and a digest that detects any change.

use serde::{Deserialize, Serialize};

use crate::rng::Rng;

/// The parts of a record that a consumer must receive unchanged. Strings encode bytes as the characters 0 to 255.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Payload {
    /// The record key.
    pub key: Option<String>,
    /// The record value: the unique number, a space and padding.
    pub value: Option<String>,
    /// The headers, in order.
    pub headers: Vec<(String, Option<String>)>,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
}

impl Payload {
    /// Generates a record for `value` with a random size, key and headers.
    pub(crate) fn draw(value: u64, timestamp: i64, rng: &mut Rng) -> Self {
        let padding = padding(rng);
        let key = rng.one_in(2).then(|| format!("key-{}", rng.below(1000)));
        let header = |n: u64| (format!("h{n}"), (n > 0).then(|| format!("{value}\u{0}\u{ff}")));
        let headers = (0..rng.below(4).saturating_sub(1)).map(header).collect();
        Self { key, value: Some(format!("{value} {padding}")), headers, timestamp }
    }

    /// Parses the unique number from the value.
    pub(crate) fn number(&self) -> Option<u64> {
        self.value.as_deref()?.split(' ').next()?.parse().ok()
    }

    /// Returns an FNV-1a hash of all fields.
    pub(crate) fn digest(&self) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325;
        let mut take = |bytes: &[u8]| {
            for byte in bytes {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        };
        let mut string = |text: Option<&str>| match text {
            Some(text) => {
                take(&(text.len() as u64).to_le_bytes());
                take(text.as_bytes());
            }
            None => take(&[0xff; 8]),
        };
        string(self.key.as_deref());
        string(self.value.as_deref());
        for (key, value) in &self.headers {
            string(Some(key));
            string(value.as_deref());
        }
        string(Some(&self.timestamp.to_string()));
        hash
    }
}

/// Generates the padding of a value. It is usually short, and differs between records so that mixed-up bytes are
/// detected. Half of the long ones do not compress, so that producers with compression also send large batches.
pub(crate) fn padding(rng: &mut Rng) -> String {
    let letter = |rng: &mut Rng| char::from(b'a' + rng.below(26) as u8);
    let long = rng.one_in(20);
    let length = if long { rng.range(2000, 20_000) } else { rng.range(0, 400) };
    if long && rng.one_in(2) {
        (0..length).map(|_| letter(rng)).collect()
    } else {
        letter(rng).to_string().repeat(length as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_round_trips() {
        let mut rng = Rng::new(1, "payload");
        for value in [0, 7, u64::MAX] {
            assert_eq!(Payload::draw(value, 5, &mut rng).number(), Some(value));
        }
        let malformed = Payload { key: None, value: Some("x 1".into()), headers: Vec::new(), timestamp: 0 };
        assert_eq!(malformed.number(), None);
    }

    #[test]
    fn digest_covers_every_field() {
        let original = Payload {
            key: Some("k".into()),
            value: Some("1 a".into()),
            headers: vec![("h".into(), None), ("i".into(), Some(String::new()))],
            timestamp: 5,
        };
        let changes: [fn(&mut Payload); 6] = [
            |it| it.key = None,
            |it| it.value = Some("1 b".into()),
            |it| it.headers[0].1 = Some(String::new()),
            |it| it.headers.swap(0, 1),
            |it| drop(it.headers.pop()),
            |it| it.timestamp = 6,
        ];
        for change in changes {
            let mut changed = original.clone();
            change(&mut changed);
            assert_ne!(changed.digest(), original.digest(), "{changed:?}");
        }
    }
}
