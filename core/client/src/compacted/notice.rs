//! The events that tables and stores report for the log.

use bytes::Bytes;
use tidelog_protocol::time::Duration;

/// The delay before a failed call is repeated.
pub const RETRY: Duration = Duration::from_millis(250);

/// An event that the caller should log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The topic of this name was missing, and has been created.
    Created(String),
    /// A call has failed as described, and will be repeated.
    Retrying(String),
    /// The table has read its first [foreign](super::Entry::is_foreign) record.
    ForeignRecord {
        /// The topic's [`label`](super::TopicSpec::label).
        topic: String,
        /// The value of the record's writer header.
        writer: Bytes,
    },
}

/// Receives notices. A caller can pass its list of effects, which keeps notices and effects in order.
pub trait Notices {
    /// Adds a notice.
    fn notify(&mut self, notice: Notice);
}

impl<E: From<Notice>> Notices for Vec<E> {
    fn notify(&mut self, notice: Notice) {
        self.push(notice.into());
    }
}

/// Reports a problem once, however often a retry meets it. Numbers such as partitions do not make it another problem.
#[derive(Debug, Default)]
pub struct Problem(Option<String>);

impl Problem {
    /// Sets the problem, and reports it as [`Notice::Retrying`] if it is new.
    pub fn report(&mut self, text: String, out: &mut dyn Notices) {
        let words = |text: &str| text.replace(char::is_numeric, "");
        if self.0.as_deref().map(words) != Some(words(&text)) {
            out.notify(Notice::Retrying(text.clone()));
        }
        self.0 = Some(text);
    }

    /// Ends the problem, so that it is reported again if it returns.
    pub fn clear(&mut self) {
        self.0 = None;
    }

    /// Returns the current problem.
    pub fn text(&self) -> Option<&str> {
        self.0.as_deref()
    }
}
