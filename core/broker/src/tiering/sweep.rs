//! Deletes the objects below a partition's log start offset, or those of a topic's ended generations.
//!
//! A sweep decides from names alone, and stores nothing. It deletes an object because of a committed log start offset or
//! a purge in the metadata image, never because a list omits it.

use bytes::Bytes;

use super::step::{Done, Failure, Step};
use crate::id::Index;
use crate::mutants::{Mutant, Mutants};
use crate::object_store::names::{self, Folder, Kind, Object};
use crate::object_store::{StoreCommand, StoreOutput};

/// The part of a sweep that is not a deletion.
const LISTING: usize = 0;
const DELETION: usize = 1;
/// How often writing the `start` object must fail before a sweep tries to continue without it.
const MARK_ATTEMPTS: u32 = 4;

/// The objects to delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    /// Those of a partition whose `start` object belongs in this folder.
    Expired(Folder),
    /// Those of a topic's generations below this one.
    Ended(Index),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// The `start` object comes first, so that a restore never mistakes an expired segment for a lost one.
    MarkStart,
    List(Option<String>),
    Listed,
}

#[derive(Debug)]
pub(super) struct Sweep {
    pub(super) scope: Scope,
    /// The fork that must precede the `start` object, until it is stored.
    fork: Option<Object>,
    stage: Stage,
    /// The listed objects that are still to be deleted, in descending order.
    doomed: Vec<String>,
    in_flight: usize,
    /// Whether a request has failed that the next pass repeats.
    has_failed: bool,
    failed_marks: u32,
    has_found_objects: bool,
    /// Whether the previous pass was free of failures, if there was one.
    previous_succeeded: Option<bool>,
}

impl Sweep {
    pub(super) fn new(scope: Scope, fork: Option<Object>) -> Self {
        let stage = if matches!(scope, Scope::Expired(_)) { Stage::MarkStart } else { Stage::List(None) };
        Self {
            scope,
            fork,
            stage,
            doomed: Vec::new(),
            in_flight: 0,
            has_failed: false,
            failed_marks: 0,
            has_found_objects: false,
            previous_succeeded: None,
        }
    }

    /// Returns whether a pass has finished, and the next has not begun.
    pub(super) fn is_resting(&self) -> bool {
        self.previous_succeeded.is_some() && self.in_flight == 0 && self.stage == Self::new(self.scope, None).stage
    }

    pub(super) fn next(&mut self, prefix: &str) -> Option<(usize, Step)> {
        let (part, command) = match (self.doomed.pop(), &self.stage, self.scope) {
            (Some(name), ..) => (DELETION, StoreCommand::Delete { name }),
            _ if self.in_flight > 0 => return None,
            (None, Stage::MarkStart, Scope::Expired(folder)) => {
                let name = self.fork.unwrap_or(Object { folder, kind: Kind::Start }).under(prefix);
                (LISTING, StoreCommand::Put { name, bytes: Bytes::new() })
            }
            (None, Stage::List(page), _) => {
                (LISTING, StoreCommand::List { prefix: prefix.to_owned(), page: page.clone() })
            }
            (None, ..) => return Some((LISTING, self.finish())),
        };
        self.in_flight += 1;
        Some((part, Step::Store(command)))
    }

    fn finish(&mut self) -> Step {
        assert!(self.stage == Stage::Listed, "a purge ends with an empty pass, so a pass ends only with its listing");
        let next = Self { previous_succeeded: Some(!self.has_failed), ..Self::new(self.scope, self.fork) };
        let ended = std::mem::replace(self, next);
        if ended.has_failed {
            return Step::Repeat;
        }
        // Only a pass that succeeds is followed by the whole delay.
        Step::Rest { stayed_empty: ended.previous_succeeded == Some(true) && !ended.has_found_objects }
    }

    pub(super) fn resume(&mut self, part: usize, done: Done, prefix: &str, mutants: Mutants) -> Result<Step, Failure> {
        self.in_flight -= 1;
        let Done::Store(result) = done else { unreachable!("a sweep uses only the store") };
        match result {
            Ok(StoreOutput::Done) if part == DELETION => {}
            Ok(StoreOutput::Done) if self.fork.is_some() => self.fork = None,
            Ok(StoreOutput::Done) if self.stage == Stage::MarkStart => self.stage = Stage::List(None),
            Ok(StoreOutput::Listed { objects, next }) => {
                self.stage = next.map_or(Stage::Listed, |page| Stage::List(Some(page)));
                for (name, _) in objects.into_iter().rev() {
                    if name.strip_prefix(prefix).is_some_and(|name| self.covers(name, mutants)) {
                        self.has_found_objects = true;
                        self.doomed.push(name);
                    }
                }
            }
            result => {
                if part == DELETION {
                    self.has_failed = true;
                } else if self.stage == Stage::MarkStart {
                    self.failed_marks += 1;
                    // A full store takes the object only after deletions. The next pass writes it.
                    if self.failed_marks >= MARK_ATTEMPTS {
                        self.has_failed = true;
                        self.stage = Stage::List(None);
                    }
                } else if self.failed_marks >= MARK_ATTEMPTS {
                    self.failed_marks = 0;
                    self.stage = Stage::MarkStart;
                } else {
                    // The store may have rejected the token.
                    self.stage = Stage::List(None);
                }
                return Err(Failure::of(result));
            }
        }
        Ok(Step::Continue)
    }

    /// Returns whether to delete a listed object. One above the log start offset ends the listing.
    fn covers(&mut self, name: &str, mutants: Mutants) -> bool {
        match self.scope {
            Scope::Ended(below) => names::parse_in_topic(name).is_some_and(|(generation, ..)| generation < below),
            Scope::Expired(start) => Object::parse(name).is_some_and(|Object { folder, kind }| {
                if folder.offset > start.offset {
                    self.stage = Stage::Listed;
                }
                // A forced recovery reuses offsets, and the replaced replicas may not know of it.
                let is_own = folder.forced_recoveries() <= start.forced_recoveries()
                    || mutants.planted(Mutant::SweepIgnoresRecoveries);
                is_own && (folder.offset < start.offset || (folder.offset == start.offset && kind != Kind::Start))
            }),
        }
    }
}
