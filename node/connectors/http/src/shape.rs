//! Tells an odd response with status 200 from a page, by comparing it with the earlier pages.
//!
//! Taking an error message for the last page would move the position past the remaining ones. Some APIs do omit an
//! empty list or repeat their last page, so a response that could be such an end counts once it has been repeated.

use std::collections::BTreeSet;

/// How often a doubtful last page is requested again.
const CONFIRMATIONS: u32 = 2;

pub(crate) type Fields = BTreeSet<String>;

/// The shape of the value at the list's pointer in a response.
#[derive(Default)]
pub(crate) enum Shape {
    /// Its status means that there are no rows.
    #[default]
    Skipped,
    /// An array. The fields are those of the response, and those of its first row.
    Array { fields: Fields, row_fields: Fields },
    /// One value, with these fields.
    Single(Fields),
    /// Nothing. These fields of the response have a value.
    Missing(Fields),
    /// The body is empty.
    Blank,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Accept,
    /// The page must be requested again, and may then be accepted.
    Confirm,
    /// The response is not a page, for this reason.
    Refuse(String),
}

/// The shape of an endpoint's last page with an array.
#[derive(Default)]
pub(crate) struct KnownShape {
    fields: Fields,
    row_fields: Fields,
    confirmations: u32,
}

impl KnownShape {
    /// `is_end_final` is whether ending the scan here would skip any remaining pages for good.
    pub(crate) fn check(&mut self, shape: &Shape, has_next: bool, is_end_final: bool, is_repeated: bool) -> Verdict {
        let hint = "if the API ends this way, set http.response.list.optional=true";
        let is_doubtful = match shape {
            Shape::Skipped => false,
            Shape::Array { fields, row_fields } => {
                self.fields.clone_from(fields);
                if !row_fields.is_empty() {
                    self.row_fields.clone_from(row_fields);
                }
                is_repeated
            }
            Shape::Single(fields) if !self.row_fields.is_empty() && self.row_fields.is_disjoint(fields) => {
                return Verdict::Refuse("the response has neither a list nor a row like the earlier ones".to_owned());
            }
            Shape::Single(_) => is_repeated,
            Shape::Missing(_) | Shape::Blank if !is_end_final => false,
            Shape::Blank => return Verdict::Refuse(format!("the next page has an empty body: {hint}")),
            Shape::Missing(fields) => match fields.difference(&self.fields).next() {
                Some(field) => return Verdict::Refuse(format!("the next page has {field:?} instead of rows: {hint}")),
                None => !has_next || is_repeated,
            },
        };
        if is_doubtful && is_end_final && self.confirmations < CONFIRMATIONS {
            self.confirmations += 1;
            return Verdict::Confirm;
        }
        self.confirmations = 0;
        Verdict::Accept
    }
}
