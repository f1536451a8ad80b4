//! Kafka's own classes wrote a message of each kind in each version, in which every field says its name (`.ci/golden` has it written anew):
//! we read each field where they wrote it, and write the same bytes.

use crate::support::codec::{every_version, frame, unhex};
use bytes::Bytes;
use tidelog_protocol::kafka::*;

/// What a number says in the field of this name: the end of Java's hash code of it.
fn number(name: &str) -> i32 {
    name.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into())) & 0x7fff
}

/// A name as Java spells it.
fn spelt(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |all, word| all + &word[..1].to_uppercase() + &word[1..])
}

/// The fields in what `Debug` shows of a message that say something else than their name, and are not as if this version had none.
fn misread(shown: &str) -> Vec<String> {
    let fields = shown.match_indices(": ").filter_map(|(at, _)| {
        let name =
            shown[..at].rsplit(|c: char| !c.is_alphanumeric() && c != '_').next().filter(|name| !name.is_empty())?;
        let value = shown[at + 2..].trim_start_matches("Some(").trim_start_matches('b');
        let value = value.split([',', ')', ' ']).next()?;
        Some((name, value))
    });
    let wrong = fields.filter(|(name, value)| {
        let spelt = match *name {
            // Only members of groups of another kind have epochs.
            "generation_id" if ["OffsetCommit", "TxnOffsetCommit"].iter().any(|api| shown.starts_with(api)) => {
                "generationIdOrMemberEpoch".to_owned()
            }
            // The transaction APIs share their structs for topics and partitions, which Kafka names differently in each.
            "error_code"
                if shown.starts_with("AddPartitionsToTxn") && *value == number("partitionErrorCode").to_string() =>
            {
                "partitionErrorCode".to_owned()
            }
            "name" if shown.starts_with("DescribeTransactions") => "topic".to_owned(),
            // A word of Rust.
            "match_name" => "match".to_owned(),
            name => spelt(name),
        };
        match (value.strip_prefix('"'), value.parse::<i64>()) {
            // The default for version 0, which lists only client metrics.
            (None, Ok(16)) if shown.starts_with("ListConfigResources") && *name == "resource_type" => false,
            (Some(text), _) => ![r#"""#.to_owned(), spelt + r#"""#].contains(&text.to_owned()),
            (None, Ok(found)) => {
                let number = i64::from(number(&spelt));
                // The bits of a fraction.
                let bits = (number as f64).to_bits().cast_signed();
                found != bits
                    && ![number, number & 0x7f, 0, 1, -1, -2, i64::from(i32::MAX), i64::from(i32::MIN)].contains(&found)
            }
            (None, Err(_)) => false,
        }
    });
    wrong.map(|(name, value)| format!("{name}: {value}")).collect()
}

#[test]
fn every_field_is_where_kafka_writes_it() {
    let mut lines = include_str!("../golden/kafka_messages.tsv").lines();
    let mut wrong = Vec::new();
    for (api_key, version) in every_version() {
        for what in ["request", "response"] {
            let line = lines.next().unwrap_or_else(|| panic!("{api_key:?} {version} is missing: run .ci/golden"));
            let (head, digits) = line.rsplit_once('\t').expect("four columns");
            assert_eq!(head, format!("{}\t{version}\t{what}", api_key.code()), "run .ci/golden");
            let theirs = Bytes::from(unhex(digits));
            let (shown, ours) = if what == "request" {
                let request = decode_request(theirs.clone()).unwrap_or_else(|flaw| panic!("{head}: {flaw:?}"));
                (format!("{:?}", request.body), frame(&encode_request(&request.header, &request.body)))
            } else {
                let response =
                    decode_response(theirs.clone(), api_key, version).unwrap_or_else(|flaw| panic!("{head}: {flaw:?}"));
                (format!("{:?}", response.body), frame(&response.encode()))
            };
            wrong.extend(misread(&shown).into_iter().map(|field| format!("{head}: {field}")));
            assert_eq!(ours, theirs, "{head}: {shown}");
        }
    }
    assert_eq!(lines.next(), None, "run .ci/golden");
    assert!(wrong.is_empty(), "fields that are read elsewhere than they were written: {wrong:#?}");
}
