//! The commit log of a partition, which makes the sink exactly once and gives the source the order of the records.
//!
//! A replay cannot be trusted to produce the same objects: rotation follows the wall clock, settings change, and
//! compaction removes records. So the store, not Kafka, records what has been written. The sink closes all open files
//! of a partition together, in four steps:
//!
//! 1. It *stages* their content under hidden, unique names. Small objects share one *bundle*, which saves requests.
//! 2. It creates the next numbered [`Commit`], only if that is absent. This step alone decides whether the records are
//!    written, and of two tasks only one can succeed.
//! 3. It *publishes* the objects under their final names. The store copies those that are staged alone, and the
//!    task uploads the others again.
//! 4. It deletes the staged content.
//!
//! A task that takes over a partition repeats steps 3 and 4 for the last commit, and skips the offsets that it covers.
//! Only the last commit can therefore be unpublished. A late request of a former task is harmless: it fails in step 2,
//! or publishes the same bytes.

mod commit;
mod history;
mod probe;
mod writer;

use bytes::Bytes;
pub(crate) use commit::{Commit, FileEntry, Generation, ObjectEntry};
pub(crate) use history::Coverage;
pub(crate) use probe::probe;
use tidelog_sdk::{Error, Result};
pub(crate) use writer::{Author, LogWriter};

use crate::names;
use crate::store::Store;

/// Commits are grouped into directories, so that two short listings find the last one.
const COMMITS_PER_DIRECTORY: u64 = if cfg!(test) { 4 } else { 1000 };

/// The location of one partition's commits.
pub(crate) struct CommitLog {
    directory: String,
}

/// Query engines ignore a directory whose name starts with an underscore.
fn logs_directory(topics_dir: &str) -> String {
    names::join(topics_dir, "_tidelog/logs")
}

/// Returns the topics that have commit logs.
pub(crate) fn topics(store: &dyn Store, topics_dir: &str) -> Result<Vec<String>> {
    let unescape = |name: &String| percent_encoding::percent_decode_str(name).decode_utf8_lossy().into_owned();
    Ok(store.list(&logs_directory(topics_dir))?.iter().map(unescape).collect())
}

/// Returns the partitions of a topic that have commit logs.
pub(crate) fn partitions(store: &dyn Store, topics_dir: &str, topic: &str) -> Result<Vec<i32>> {
    let numbers = list_numbers(store, &format!("{}/{}", logs_directory(topics_dir), names::escape(topic)))?;
    Ok(numbers.into_iter().filter_map(|number| number.try_into().ok()).collect())
}

/// Returns the numbered entries of a directory, in ascending order.
fn list_numbers(store: &dyn Store, directory: &str) -> Result<Vec<u64>> {
    let number = |name: &String| name.trim_end_matches(".commit").parse::<i64>().ok()?.try_into().ok();
    let mut numbers: Vec<u64> = store.list(directory)?.iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

impl CommitLog {
    pub(crate) fn new(topics_dir: &str, topic: &str, partition: i32) -> Self {
        Self { directory: format!("{}/{}/{partition}", logs_directory(topics_dir), names::escape(topic)) }
    }

    fn group_directory(&self, group: u64) -> String {
        format!("{}/{group:07}", self.directory)
    }

    pub(crate) fn commit_name(&self, number: u64) -> String {
        format!("{}/{number:010}.commit", self.group_directory(number / COMMITS_PER_DIRECTORY))
    }

    fn staging_directory(&self) -> String {
        format!("{}/staged", self.directory)
    }

    fn staged_name(&self, number: u64, attempt: u64) -> String {
        format!("{}/{number}-{attempt:016x}", self.staging_directory())
    }

    /// Returns the names of the staged and temporary objects, each with the number of its commit.
    fn list_staged(&self, store: &dyn Store) -> Result<Vec<(u64, String)>> {
        let directory = self.staging_directory();
        let parse = |name: &String| Some((name.split_once('-')?.0.parse().ok()?, names::join(&directory, name)));
        Ok(store.list(&directory)?.iter().filter_map(parse).collect())
    }

    fn staged_alone_name(&self, number: u64, attempt: u64, index: usize) -> String {
        format!("{}-object{index}", self.staged_name(number, attempt))
    }

    /// Returns the staged content of each object of a commit. An object without any has been published.
    pub(crate) fn staged(&self, store: &dyn Store, number: u64, commit: &Commit) -> Result<Vec<Option<Bytes>>> {
        let damaged = |name: &str| Error::config(format!("the staged object {name} does not match its commit"));
        let name = self.staged_name(number, commit.attempt);
        let bundle = if commit.has_bundle() { store.get(&name)? } else { None };
        let bundled = bundle.map(|bundle| commit.unpack(&bundle).ok_or_else(|| damaged(&name))).transpose()?;
        let mut bundled = bundled.into_iter().flatten();
        let content = |(index, (_, object)): (usize, (_, &ObjectEntry))| {
            if !object.is_staged_alone {
                return Ok(bundled.next());
            }
            let name = self.staged_alone_name(number, commit.attempt, index);
            match store.get(&name)? {
                Some(content) if !object.matches(&content) => Err(damaged(&name)),
                content => Ok(content),
            }
        };
        commit.objects().enumerate().map(content).collect()
    }

    pub(crate) fn read(&self, store: &dyn Store, number: u64) -> Result<Option<Commit>> {
        let name = self.commit_name(number);
        let commit = store.get(&name)?.map(|json| Commit::parse(&json)).transpose();
        commit.map_err(|cause| Error::config(format!("cannot read the commit {name}: {cause}")))
    }

    /// Reads a commit that a listing has shown.
    fn read_listed(&self, store: &dyn Store, number: u64) -> Result<Commit> {
        let vanished = || Error::retriable(format!("{} is listed but absent", self.commit_name(number)));
        self.read(store, number)?.ok_or_else(vanished)
    }

    pub(crate) fn last_number(&self, store: &dyn Store) -> Result<Option<u64>> {
        for group in list_numbers(store, &self.directory)?.into_iter().rev() {
            if let Some(last) = list_numbers(store, &self.group_directory(group))?.pop() {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// Returns the number of the first commit after `number`. A lifecycle rule may have deleted those in between.
    pub(crate) fn number_after(&self, store: &dyn Store, number: u64) -> Result<Option<u64>> {
        let groups = list_numbers(store, &self.directory)?.into_iter();
        for group in groups.filter(|group| *group >= number / COMMITS_PER_DIRECTORY) {
            if let Some(next) = list_numbers(store, &self.group_directory(group))?.into_iter().find(|it| *it > number) {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }
}
