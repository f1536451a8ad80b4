//! The policies of this process, by name. They are installed once, and never change.

use std::fmt;
use std::sync::OnceLock;

use tidelog_broker::policy::{Assignor, NamedAssignor, Placement, Placer};

use super::checked::Checked;
use super::partitioner::{NamedPartitioner, Partitioner};

static INSTALLED: OnceLock<Policies> = OnceLock::new();

/// The policies that lab files can name. A name has letters, digits, `.`, `_` and `-`.
#[derive(Debug)]
#[must_use]
pub struct Policies {
    pub(crate) placements: Vec<Placer>,
    pub(crate) assignors: Vec<NamedAssignor>,
    pub(crate) partitioners: Vec<NamedPartitioner>,
}

/// Why policies cannot be installed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PolicyError {
    /// A lab file could not spell this name.
    InvalidName(String),
    /// Two policies of one kind have this name. One of them may be built in.
    DuplicateName(String),
    /// This process has installed its policies before.
    AlreadyInstalled,
}

impl Policies {
    /// Returns the built-in policies.
    pub fn new() -> Self {
        Self {
            placements: vec![Placer::default()],
            assignors: NamedAssignor::BUILT_IN.to_vec(),
            partitioners: vec![NamedPartitioner::DEFAULT],
        }
    }

    /// Adds a value for `cluster.placement`.
    pub fn placement(mut self, name: impl Into<String>, policy: impl Placement + 'static) -> Self {
        let policy = Checked::<dyn Placement>::leak(name.into(), Box::new(policy));
        self.placements.push(Placer { name: &policy.name, policy, seed: 0 });
        self
    }

    /// Adds a value for a consumer's `group.remote.assignor`.
    pub fn assignor(mut self, name: impl Into<String>, policy: impl Assignor + 'static) -> Self {
        let policy = Checked::<dyn Assignor>::leak(name.into(), Box::new(policy));
        self.assignors.push(NamedAssignor { name: &policy.name, policy });
        self
    }

    /// Adds a value for a producer's `partitioner`.
    pub fn partitioner(mut self, name: impl Into<String>, policy: impl Partitioner + 'static) -> Self {
        let policy = Checked::<dyn Partitioner>::leak(name.into(), Box::new(policy));
        self.partitioners.push(NamedPartitioner { name: &policy.name, policy });
        self
    }

    /// Makes the names available to all lab files that this process parses from now on. `tidelog_sim::main` calls it,
    /// so only a test or another program needs to.
    ///
    /// # Errors
    ///
    /// If a name is invalid or taken, or if this is the second call in the process.
    pub fn install(self) -> Result<(), PolicyError> {
        check_names(&self.placement_names())?;
        check_names(&self.assignor_names())?;
        check_names(&self.partitioner_names())?;
        INSTALLED.set(self).map_err(|_| PolicyError::AlreadyInstalled)
    }

    /// Returns the installed policies, or else the built-in ones.
    pub(crate) fn current() -> &'static Self {
        static BUILT_IN: OnceLock<Policies> = OnceLock::new();
        INSTALLED.get().unwrap_or_else(|| BUILT_IN.get_or_init(Self::new))
    }

    pub(crate) fn added_assignors(&self) -> &[NamedAssignor] {
        &self.assignors[NamedAssignor::BUILT_IN.len()..]
    }

    pub(crate) fn placement_names(&self) -> Vec<&'static str> {
        self.placements.iter().map(|it| it.name).collect()
    }

    pub(crate) fn assignor_names(&self) -> Vec<&'static str> {
        self.assignors.iter().map(|it| it.name).collect()
    }

    pub(crate) fn partitioner_names(&self) -> Vec<&'static str> {
        self.partitioners.iter().map(|it| it.name).collect()
    }
}

impl Default for Policies {
    fn default() -> Self {
        Self::new()
    }
}

fn check_names(names: &[&str]) -> Result<(), PolicyError> {
    for (at, name) in names.iter().enumerate() {
        if name.is_empty() || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it)) {
            return Err(PolicyError::InvalidName((*name).to_owned()));
        }
        // Lab files ignore the case of a choice.
        if names[..at].iter().any(|earlier| earlier.eq_ignore_ascii_case(name)) {
            return Err(PolicyError::DuplicateName((*name).to_owned()));
        }
    }
    Ok(())
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidName(name) => write!(f, "invalid policy name {name:?}: use letters, digits, `.`, `_` and `-`"),
            Self::DuplicateName(name) => {
                write!(f, "the policy name {name:?} is built in or used twice; choose another name")
            }
            Self::AlreadyInstalled => f.write_str("policies are already installed; install all of them in one call"),
        }
    }
}

impl std::error::Error for PolicyError {}
