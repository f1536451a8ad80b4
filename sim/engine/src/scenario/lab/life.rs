//! The keys of the life cycle, which the tables `[consumer.NAME]` and `[process.NAME]` share.

use super::error::LabError;
use super::section::Section;
use super::values::{self, HOUR};

/// The tables whose instances have a life cycle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Consumer,
    Process,
}

/// When the instances of a table start and stop. Times are in microseconds since the start of the experiment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Life {
    pub(crate) join_at: Option<u64>,
    /// When they stop for good.
    pub(crate) leave_at: Option<u64>,
    /// How long a graceful stop may take until the instance is killed.
    pub(crate) grace_period: Option<u64>,
}

impl Life {
    /// `default_grace` is the default of `grace_period`, if it has one.
    pub(super) fn read(
        section: &mut Section<'_>,
        duration: u64,
        default_grace: Option<&str>,
    ) -> Result<Self, LabError> {
        let join_at = section.optional("join_at", |text| values::moment(text, duration))?;
        let leave_at = section.optional("leave_at", |text| values::moment(text, duration))?;
        if leave_at.is_some() && leave_at <= join_at {
            return Err(section.error("leave_at", "must be later than `join_at`"));
        }
        let parse = |text: &str| values::duration(text, 0, HOUR);
        let grace_period = match default_grace {
            Some(default) => Some(section.or("grace_period", default, parse)?),
            None => section.optional("grace_period", parse)?,
        };
        Ok(Self { join_at, leave_at, grace_period })
    }
}
