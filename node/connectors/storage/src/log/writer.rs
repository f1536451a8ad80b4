//! Appends to a commit log, and completes the commit that a former task has left.

use bytes::Bytes;
use tidelog_sdk::{Error, Result, SinkRecord};

use super::history::History;
use super::{Commit, CommitLog, Coverage, FileEntry, Generation};
use crate::format::keyed::{DeletedKey, Shape};
use crate::names;
use crate::store::{NewObject, Store};

/// A smaller object is uploaded twice, which is cheaper than the three more requests for a copy.
const COPY_BYTES_MIN: u64 = if cfg!(test) { 16 } else { 1 << 20 };

/// The attempt of a task that writes commits. It must end after any error, because it would reuse staged names.
pub(crate) struct Author {
    pub(crate) store: Box<dyn Store>,
    pub(crate) topics_dir: String,
    pub(crate) owner: String,
    pub(crate) attempt: u64,
    /// Whether the store can publish a staged object without a second upload.
    pub(crate) can_copy: bool,
}

pub(crate) struct LogWriter {
    log: CommitLog,
    next_number: u64,
    generations: Vec<Generation>,
    history: History,
    /// The staged objects of other attempts. One may be deleted only when the commit of its number is published.
    leftovers: Vec<(u64, String)>,
    /// The topic and the shape of the last values that a former task has written.
    pub(crate) last_shape: Option<(String, Shape)>,
    /// Set if the last record, committed or buffered, is a delete event. The next commit stores it.
    pub(crate) last_delete: Option<DeletedKey>,
}

impl LogWriter {
    pub(crate) fn open(author: &Author, topic: &str, partition: i32) -> Result<Self> {
        let (log, store) = (CommitLog::new(&author.topics_dir, topic, partition), &*author.store);
        let last = log.last_number(store)?;
        let leftovers = log.list_staged(store)?;
        let mut writer = Self {
            log,
            next_number: 0,
            generations: Vec::new(),
            history: History::default(),
            leftovers,
            last_shape: None,
            last_delete: None,
        };
        let Some(number) = last else { return Ok(writer) };
        let commit = writer.log.read_listed(store, number)?;
        if commit.owner != author.owner {
            return Err(Error::config(format!(
                "connector {0:?} has written topic {topic} to this topics.dir: choose another topics.dir, or set \
                 tidelog.owner={0} to continue after its records",
                commit.owner
            )));
        }
        writer.next_number = number;
        writer.last_shape = commit.last_shape();
        writer.last_delete.clone_from(&commit.last_delete);
        let contents = writer.log.staged(store, number, &commit)?;
        if contents.iter().any(Option::is_some) {
            // In a folder, the commit of a killed task may be visible without being durable.
            writer.create_commit(author, &commit)?;
            writer.publish(author, &commit, contents)?;
        }
        writer.advance(author, commit)?;
        Ok(writer)
    }

    /// Returns the number of a topic's generation. An unknown id is taken to be that of the latest topic.
    pub(crate) fn generation(&self, topic_id: Option<&str>) -> usize {
        let is_same = |it: &Generation| it.topic_id.as_deref().zip(topic_id).is_none_or(|(stored, id)| stored == id);
        self.generations.iter().rposition(is_same).unwrap_or(self.generations.len())
    }

    /// Returns whether a commit holds the record.
    pub(crate) fn coverage(&mut self, store: &dyn Store, record: &SinkRecord) -> Result<Coverage> {
        let generation = self.generation(record.topic_id.as_deref());
        let offset = record.offset;
        let Some(known) = self.generations.get(generation).filter(|it| offset < it.end_offset) else {
            return Ok(Coverage::New);
        };
        let coverage = self.history.coverage(store, &self.log, self.next_number - 1, (generation, offset))?;
        if coverage != Coverage::PassedOver && record.timestamp > known.max_timestamp {
            return Err(Error::config(format!(
                "{} covers offset {offset}, but the record at that offset is newer. The partition was truncated, or \
                 recreated on brokers without topic ids: choose another topics.dir",
                self.log.directory
            )));
        }
        Ok(coverage)
    }

    /// Writes files that hold the records up to `reached`. `contents` is in the order of their objects.
    pub(crate) fn append(
        &mut self,
        author: &Author,
        reached: Generation,
        (mut files, schemas, contents): (Vec<FileEntry>, Vec<String>, Vec<Bytes>),
    ) -> Result<()> {
        let mut generations = self.generations.clone();
        match generations.get_mut(self.generation(reached.topic_id.as_deref())) {
            Some(known) => {
                known.topic_id = known.topic_id.take().or(reached.topic_id);
                known.end_offset = reached.end_offset;
                known.max_timestamp = known.max_timestamp.max(reached.max_timestamp);
            }
            None => generations.push(reached),
        }
        for object in files.iter_mut().flat_map(|file| &mut file.objects) {
            object.is_staged_alone = author.can_copy && object.size >= COPY_BYTES_MIN;
        }
        let (owner, attempt) = (author.owner.clone(), author.attempt);
        let last_delete = self.last_delete.clone();
        let commit = Commit { version: Commit::VERSION, owner, attempt, generations, schemas, files, last_delete };
        let staged = self.stage(author, &commit, &contents)?;
        if !self.create_commit(author, &commit)? {
            staged.iter().try_for_each(|name| author.store.delete(name))?;
            let name = self.log.commit_name(self.next_number);
            return Err(Error::retriable(format!("another task has written {name}, so this one resumes after it")));
        }
        self.publish(author, &commit, contents.into_iter().map(Some).collect())?;
        self.leftovers.extend(staged.into_iter().map(|name| (self.next_number, name)));
        self.advance(author, commit)
    }

    /// Uploads the content of a commit, and returns the names of the staged objects.
    fn stage(&self, author: &Author, commit: &Commit, contents: &[Bytes]) -> Result<Vec<String>> {
        let mut staged = Vec::new();
        if commit.has_bundle() {
            staged.push((self.log.staged_name(self.next_number, author.attempt), commit.pack(contents)?));
        }
        for (index, _) in commit.objects().enumerate().filter(|(_, (_, object))| object.is_staged_alone) {
            staged.push((self.log.staged_alone_name(self.next_number, author.attempt, index), contents[index].clone()));
        }
        in_parallel(author, &staged, |index, (name, content)| {
            let is_staged = ensure(author, &self.object(author, name, content.clone(), &format!("staged{index}")))?;
            if is_staged { Ok(()) } else { Err(Error::retriable(format!("another task has staged {name}"))) }
        })?;
        Ok(staged.into_iter().map(|(name, _)| name).collect())
    }

    fn object<'a>(&self, author: &Author, name: &'a str, content: Bytes, label: &str) -> NewObject<'a> {
        let temporary_name = format!("{}-{label}", self.log.staged_name(self.next_number, author.attempt));
        NewObject { name, content, temporary_name, tags: Vec::new() }
    }

    fn create_commit(&self, author: &Author, commit: &Commit) -> Result<bool> {
        let name = self.log.commit_name(self.next_number);
        ensure(author, &self.object(author, &name, serde_json::to_vec(commit)?.into(), "commit"))
    }

    /// Publishes the objects that have content.
    fn publish(&self, author: &Author, commit: &Commit, contents: Vec<Option<Bytes>>) -> Result<()> {
        in_parallel(author, &Vec::from_iter(commit.objects().zip(contents)), |index, ((file, entry), content)| {
            let Some(content) = content.clone() else { return Ok(()) };
            let name = names::join(&author.topics_dir, &entry.name);
            let object = NewObject { tags: tags(file), ..self.object(author, &name, content, &index.to_string()) };
            let staged = self.log.staged_alone_name(self.next_number, commit.attempt, index);
            // If the copy fails for any reason, the upload either succeeds or reports the cause.
            let copy = || author.store.create_from(&staged, &object).unwrap_or(false);
            if (entry.is_staged_alone && author.can_copy && copy()) || ensure(author, &object)? {
                return Ok(());
            }
            Err(Error::config(format!(
                "the object {name} exists with other content, and the sink never overwrites one: move it away, or \
                 choose another topics.dir"
            )))
        })
    }

    /// Moves past a commit that has been published.
    fn advance(&mut self, author: &Author, commit: Commit) -> Result<()> {
        self.next_number += 1;
        self.generations = commit.generations;
        let mut obsolete = self.leftovers.extract_if(.., |(number, _)| *number < self.next_number);
        obsolete.try_for_each(|(_, name)| author.store.delete(&name))
    }
}

/// Calls `action` with each item and its index, on as many threads as the store allows.
fn in_parallel<T: Sync>(author: &Author, items: &[T], action: impl Fn(usize, &T) -> Result<()> + Sync) -> Result<()> {
    let threads = author.store.concurrency().min(items.len()).max(1);
    let run = |share| items.iter().enumerate().skip(share).step_by(threads).try_for_each(|(nth, it)| action(nth, it));
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|share| scope.spawn(move || run(share))).collect();
        run(0)?;
        others.into_iter().try_for_each(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Creates an object, unless an earlier request has. Returns `false` if it exists with other content.
fn ensure(author: &Author, object: &NewObject<'_>) -> Result<bool> {
    if author.store.create(object)? {
        return Ok(true);
    }
    // S3 also reports a conflict with a write that is still in progress, and that write may fail.
    let absent = || Error::retriable(format!("the store has refused to create {}, which does not exist", object.name));
    Ok(author.store.get(object.name)?.ok_or_else(absent)? == object.content)
}

fn tags(file: &FileEntry) -> Vec<(&'static str, String)> {
    let [first, last] = [file.offsets().next(), file.offsets().next_back()].map(|it| it.unwrap_or(0).to_string());
    vec![("startOffset", first), ("endOffset", last), ("recordCount", file.record_count().to_string())]
}
