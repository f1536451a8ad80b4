//! The values of `tidelog consume --offset`, in the forms of kcat, rpk and Kafka's console consumer.

use tidelog_client::OffsetSpec;
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Timestamp;

use crate::values;

const EXPECTED: &str = "expected an offset, -N, beginning, end, START:STOP, s@TIME or e@TIME";

/// Where a read starts in each partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Start {
    At(OffsetSpec),
    /// This many offsets before the end.
    BeforeEnd(i64),
}

/// Where a read stops in each partition, unless the partition ends earlier. The record there is not included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    End,
    Offset(i64),
    Time(i64),
}

/// The start and the stop that `--offset` selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Bounds {
    pub(super) start: Option<Start>,
    pub(super) stop: Option<Stop>,
}

impl Bounds {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some(time) = text.strip_prefix("e@") {
            return Ok(Self { start: None, stop: Some(Stop::Time(values::time(time)?)) });
        }
        // A time contains colons, so only `:end` can follow it.
        let (start, stop) = match (text.strip_suffix(":end"), text.split_once(':')) {
            (Some(start), _) => (start, Some(Stop::End)),
            (None, Some((start, stop))) if !start.contains('@') => {
                let offset = stop.parse::<i64>().ok().filter(|offset| *offset >= 0).ok_or(EXPECTED)?;
                (start, Some(Stop::Offset(offset)))
            }
            (None, _) => (text, None),
        };
        let start = if start.is_empty() && stop.is_some() { "beginning" } else { start };
        Ok(Self { start: Some(parse_start(start)?), stop })
    }

    /// A group resumes from its committed offsets, so it can only choose what to do without them.
    pub(super) fn suits_group(self) -> bool {
        matches!(self.start, None | Some(Start::At(OffsetSpec::Earliest | OffsetSpec::Latest)))
            && matches!(self.stop, None | Some(Stop::End))
    }
}

fn parse_start(text: &str) -> Result<Start, String> {
    let at_time = |time: &str| values::time(time).map(|at| Start::At(OffsetSpec::Timestamp(Timestamp(at))));
    match text.split_once('@') {
        Some(("" | "s", time)) => at_time(time),
        _ => match (text, text.parse::<i64>()) {
            ("beginning" | "start" | "earliest" | "oldest", _) => Ok(Start::At(OffsetSpec::Earliest)),
            ("end" | "latest" | "newest", _) => Ok(Start::At(OffsetSpec::Latest)),
            (_, Ok(offset @ 0..)) => Ok(Start::At(OffsetSpec::Offset(Offset(offset)))),
            (_, Ok(negative)) => Ok(Start::BeforeEnd(negative.saturating_neg())),
            (_, Err(_)) => Err(EXPECTED.to_owned()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_kcat_and_rpk_are_accepted() {
        let offset = |offset| Some(Start::At(OffsetSpec::Offset(Offset(offset))));
        let time = |at| Some(Start::At(OffsetSpec::Timestamp(Timestamp(at))));
        let earliest = Some(Start::At(OffsetSpec::Earliest));
        for (text, start, stop) in [
            ("7", offset(7), None),
            ("-3", Some(Start::BeforeEnd(3)), None),
            ("beginning", earliest, None),
            ("end", Some(Start::At(OffsetSpec::Latest)), None),
            (":end", earliest, Some(Stop::End)),
            ("2:5", offset(2), Some(Stop::Offset(5))),
            ("s@1644825600", time(1_644_825_600_000), None),
            ("e@1644825600001", None, Some(Stop::Time(1_644_825_600_001))),
            ("@1644825600", time(1_644_825_600_000), None),
            ("@1970-01-01T00:00:01", time(1_000), None),
            ("@1970-01-01T00:00:01:end", time(1_000), Some(Stop::End)),
        ] {
            assert_eq!(Bounds::parse(text), Ok(Bounds { start, stop }), "{text}");
        }
        for invalid in ["", "stored", "2:", "2:-1", "x@1", "s@", "s@1000", "@1h:2h"] {
            assert!(Bounds::parse(invalid).is_err(), "{invalid}");
        }
    }
}
