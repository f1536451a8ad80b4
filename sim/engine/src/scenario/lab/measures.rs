//! The measures of a lab run, and the table `[expect]`, which bounds them.

use super::clients::{Consumer, Context};
use super::error::LabError;
use super::section::Section;
use super::values::{self, HOUR};

macro_rules! measures {
    ($($variant:ident, $name:literal, $is_duration:literal, $about:literal;)*) => {
        /// A number that the lab measures in each run.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Measure {
            $(#[doc = $about] $variant,)*
        }

        impl Measure {
            /// All measures, in the order of the columns of `runs.csv`.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the measure's name in `[expect]`.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Whether the measure is a time in microseconds, rather than a count.
            pub fn is_duration(self) -> bool {
                match self { $(Self::$variant => $is_duration,)* }
            }

            /// Returns a short description.
            pub fn about(self) -> &'static str {
                match self { $(Self::$variant => $about,)* }
            }
        }
    };
}

measures! {
    Unavailable, "unavailable", true, "Longest wait of a partition for an acknowledgement";
    LatencyP50, "latency_p50", true, "Median time to the acknowledgement";
    LatencyP99, "latency_p99", true, "99th percentile of the time to the acknowledgement";
    LatencyMax, "latency_max", true, "Longest time to the acknowledgement";
    DeliveryP50, "delivery_p50", true, "Median time to the consumer";
    DeliveryP99, "delivery_p99", true, "99th percentile of the time to the consumer";
    DeliveryMax, "delivery_max", true, "Longest time to the consumer";
    Sent, "sent", false, "Records that producers sent";
    Acknowledged, "acknowledged", false, "Records that were acknowledged or committed";
    Failed, "failed", false, "Records that were rejected or aborted";
    Unknown, "unknown", false, "Records whose outcome the producer never learned";
    Lost, "lost", false, "Acknowledged records that are not in the log";
    Unreadable, "unreadable", false, "Acknowledged records in partitions that cannot be read";
    Duplicated, "duplicated", false, "Extra copies of records in the log";
    Received, "received", false, "Records that consumers received, without repeats";
    Redelivered, "redelivered", false, "Records that a consumer or its group received again";
    Missed, "missed", false, "Acknowledged, stored records that a consumer never received";
    Elections, "elections", false, "Won elections in all Raft groups";
    Messages, "messages", false, "Messages between brokers";
    Bytes, "bytes", false, "Bytes between brokers";
    Syncs, "syncs", false, "Disk syncs of all brokers";
    LagMax, "lag_max", false, "Most acknowledged records that a group had yet to process";
    LagEnd, "lag_end", false, "Records that a group had yet to process at the end";
    Rebalances, "rebalances", false, "Completed rebalances of all groups";
    PauseMax, "pause_max", true, "Longest time in which a partition had no consumer";
    PausedPerPartition, "paused_per_partition", true, "Total time without a consumer, for the average partition";
    ReplicaImbalance, "replica_imbalance", false, "Most replicas on a broker, less the fewest";
    LeaderImbalance, "leader_imbalance", false, "Most leaders on a broker, less the fewest";
    ByteImbalance, "byte_imbalance", false, "Most stored bytes on a broker, less the fewest";
    RecordImbalance, "record_imbalance", false, "Most records sent to a partition, less the fewest";
    AssignmentImbalance, "assignment_imbalance", false, "Most partitions of a group's member, less the fewest";
    Reassigned, "reassigned", false, "Moves of a partition to another member of its group";
    RackBytes, "rack_bytes", false, "Bytes between racks";
    WithoutMajority, "without_majority", false, "Most partitions without a majority at one time";
    Outages, "outages", false, "Periods in which a partition had no majority";
    Expired, "expired", false, "Acknowledged records that retention deleted before a consumer received them";
}

impl Measure {
    /// Whether the measure is about the records of the file's producers.
    pub(crate) fn is_about_records(self) -> bool {
        let is_about_groups = self == Self::Rebalances || self.is_about_assignments();
        let is_about_brokers =
            matches!(self, Self::Elections | Self::Messages | Self::Bytes | Self::Syncs | Self::RackBytes);
        !is_about_groups && !is_about_brokers && !self.is_about_placement()
    }

    fn is_about_assignments(self) -> bool {
        matches!(self, Self::PauseMax | Self::PausedPerPartition | Self::AssignmentImbalance | Self::Reassigned)
    }

    /// Whether the measure is about the replicas of the file's topics.
    fn is_about_placement(self) -> bool {
        matches!(
            self,
            Self::ReplicaImbalance
                | Self::LeaderImbalance
                | Self::ByteImbalance
                | Self::WithoutMajority
                | Self::Outages
        )
    }

    /// Whether the bare name in `[expect]` means "at most", rather than "exactly".
    fn is_upper_bound(self) -> bool {
        self.is_duration() || matches!(self, Self::LagMax | Self::LagEnd) || self.name().ends_with("_imbalance")
    }

    /// Describes the table that the measure needs, if the file has none of that kind.
    fn missing_table(self, Context { topics, racks, .. }: Context<'_>, consumers: &[Consumer]) -> Option<&'static str> {
        let (exists, kind) = match self {
            Self::LagMax | Self::LagEnd | Self::Expired => (!consumers.is_empty(), "a [consumer.NAME]"),
            Self::Rebalances => (consumers.iter().any(|it| it.group_id().is_some()), "a [consumer.NAME] in a group"),
            Self::RackBytes => (!racks.brokers.is_empty(), "a [rack.NAME]"),
            _ if self.is_about_placement() => (!topics.is_empty(), "a [topic.NAME]"),
            _ if self.is_about_assignments() => {
                (consumers.iter().any(|it| it.group.is_some()), "a [consumer.NAME] with a `group`")
            }
            _ => return None,
        };
        (!exists).then_some(kind)
    }

    /// Returns the name of the measure's column in `runs.csv`.
    pub(crate) fn column(self) -> String {
        format!("{}{}", self.name(), if self.is_duration() { "_ms" } else { "" })
    }

    /// Formats a value of this measure for a reader. A duration is rounded to three digits, and has a unit.
    pub fn format(self, value: u64) -> String {
        if !self.is_duration() {
            return value.to_string();
        }
        values::show_rounded(value)
    }
}

/// A bound on a measure, which must hold in every run.
#[derive(Clone, Debug)]
pub(crate) struct Expectation {
    /// The key in `[expect]`.
    pub(crate) key: String,
    pub(crate) measure: Measure,
    pub(crate) min: u64,
    pub(crate) max: u64,
}

impl Expectation {
    pub(super) fn read_all(
        section: &mut Section<'_>,
        context: Context<'_>,
        has_producer: bool,
        consumers: &[Consumer],
    ) -> Result<Vec<Self>, LabError> {
        let mut all = Vec::new();
        for &measure in Measure::ALL {
            for suffix in ["", "_max", "_min"] {
                let key = format!("{}{suffix}", measure.name());
                let bound = section.optional(&key, |text| match measure.is_duration() {
                    true => values::duration(text, 0, 24 * HOUR),
                    false => values::integer(text, 0, i64::MAX),
                })?;
                let Some(bound) = bound else { continue };
                if measure.is_about_records() && !has_producer {
                    let problem = "counts only the records of the file's producers, and the file has none; add a \
                                   [producer.NAME], or check the application's records in your test";
                    return Err(section.error(&key, problem));
                }
                if let Some(kind) = measure.missing_table(context, consumers) {
                    return Err(section.error(&key, format_args!("needs {kind}, and the file has none")));
                }
                let (min, max) = match suffix {
                    "_min" => (bound, u64::MAX),
                    "" if !measure.is_upper_bound() => (bound, bound),
                    _ => (0, bound),
                };
                all.push(Self { key, measure, min, max });
            }
        }
        Ok(all)
    }

    /// Describes the allowed values.
    pub(crate) fn describe(&self) -> String {
        match (self.min, self.max) {
            (min, max) if min == max => self.show(min),
            (min, u64::MAX) => format!("at least {}", self.show(min)),
            (_, max) => format!("at most {}", self.show(max)),
        }
    }

    /// Formats a value of the measure exactly.
    pub(crate) fn show(&self, value: u64) -> String {
        if self.measure.is_duration() { values::show_duration(value) } else { value.to_string() }
    }
}
