//! Compares a partition with its copy.
//!
//! | rule | violation |
//! |---|---|
//! | `mirror-lost` | the copy lacks a committed record of the source, or has it only out of order |
//! | `mirror-extra` | the copy has a record that the source has not committed, or has one before its predecessor |
//! | `mirror-repeated` | an exactly-once mirror has copied a record twice |
//! | `mirror-offset-skips` | a consumer would miss a record if it moved from a source offset to its translation |
//!
//! Records are equal if their keys, values, headers and timestamps are. A source may hold equal records, because
//! producers retry.

use std::collections::BTreeSet;

use tidelog_client::Consumed;

use crate::workload::history::digest;

/// The offset and the digest of a record.
pub(super) type Entry = (i64, u64);

pub(super) fn entries<'a>(records: impl IntoIterator<Item = &'a Consumed>) -> Vec<Entry> {
    let entry =
        |it: &Consumed| (it.offset.0, digest(it.key.as_deref(), it.value.as_deref(), &it.headers, it.timestamp.0));
    records.into_iter().map(entry).collect()
}

/// Returns the offset of the first of the `source` records that `copy` does not have in order.
pub(super) fn first_missing(source: &[Entry], copy: &[Entry]) -> Option<i64> {
    let mut copy = copy.iter();
    source.iter().find(|(_, wanted)| !copy.any(|(_, digest)| digest == wanted)).map(|(offset, _)| *offset)
}

/// Returns the offset of the first source record that a consumer misses if it continues at `translated` in the copy,
/// instead of at `offset` in the source.
pub(super) fn first_skipped(source: &[Entry], copy: &[Entry], (offset, translated): (i64, i64)) -> Option<i64> {
    let source = &source[source.partition_point(|entry| entry.0 < offset)..];
    first_missing(source, &copy[copy.partition_point(|entry| entry.0 < translated)..])
}

/// A mirror's delivery guarantee for the records of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Delivery {
    ExactlyOnce,
    /// A record may be repeated, but is first copied after its predecessor.
    InOrder,
    /// Records that were in flight may also overtake one that was denied, until the task copies them all again.
    AtLeastOnce,
}

/// Returns the rule and the offset of the first record that must not be in the copy. `source` must be everything that
/// was ever committed up to its last record. The records that follow the copy of that one are not checked.
pub(super) fn first_extra(source: &[Entry], copy: &[Entry], delivery: Delivery) -> Option<(&'static str, i64)> {
    let all: BTreeSet<u64> = source.iter().map(|(_, digest)| *digest).collect();
    let mut copied = BTreeSet::<&u64>::new();
    let mut remaining = source.iter().map(|(_, digest)| digest).peekable();
    for (offset, digest) in copy {
        if *remaining.peek()? == digest {
            copied.extend(remaining.next());
            continue;
        }
        match (delivery, copied.contains(digest)) {
            (Delivery::ExactlyOnce, true) => return Some(("mirror-repeated", *offset)),
            (Delivery::InOrder, true) => {}
            (Delivery::AtLeastOnce, _) if all.contains(digest) => {}
            _ => return Some(("mirror-extra", *offset)),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(records: &str) -> Vec<Entry> {
        (0..).zip(records.bytes().map(u64::from)).collect()
    }

    #[test]
    fn copy_must_have_every_record_in_order() {
        let missing = |copy| first_missing(&log("abc"), &log(copy));
        assert_eq!(["abc", "ababc", "ac", "bac", ""].map(missing), [None, None, Some(1), Some(1), Some(0)]);
    }

    #[test]
    fn translation_may_repeat_records_but_not_skip_one() {
        let skipped = |translated| first_skipped(&log("abc"), &log("ababc"), (1, translated));
        assert_eq!([0, 3, 4].map(skipped), [None, None, Some(1)]);
    }

    #[test]
    fn extra_records_depend_on_the_promised_delivery() {
        let extra = |copy| {
            [Delivery::ExactlyOnce, Delivery::InOrder, Delivery::AtLeastOnce]
                .map(|delivery| first_extra(&log("abc"), &log(copy), delivery).map(|(rule, _)| rule))
        };
        let repeated = Some("mirror-repeated");
        let foreign = Some("mirror-extra");
        assert_eq!(extra("abcd"), [None; 3]);
        assert_eq!(extra("aabc"), [repeated, None, None]);
        assert_eq!(extra("acbc"), [foreign, foreign, None]);
        assert_eq!(extra("axbc"), [foreign; 3]);
    }
}
