//! The interface between a command and its host, and the queues that keep several operations in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;

use bytes::Bytes;

use super::Error;
use crate::commit_point::CommitPoint;
use crate::id::{FileId, NodeId};
use crate::mutants::Mutants;
use crate::object_store::StoreCommand;
use crate::time::{Duration, Instant, Now};

/// The most reads, and the most writes, that a command has in flight. Each is at most a chunk.
const IN_FLIGHT_MAX: usize = 10;
const RENEW_EVERY: Duration = Duration::from_secs(2);

/// An operation of the host. The host retries it as far as it sees fit, and fails it if it stalls.
#[derive(Clone, Debug)]
pub enum Op {
    /// Sends a message to this broker or to any, and returns the response.
    Broker(Option<NodeId>, Bytes),
    /// Like [`Self::Broker`], for the bytes of a file. It must not delay the other messages, which renew the pins.
    BrokerRead(NodeId, Bytes),
    /// A request to the store of the backups.
    Store(StoreCommand),
    /// A request to the store of tiered storage.
    Remote(StoreCommand),
    /// Writes at a position of a file in the data directory, which it creates or extends.
    Write(FileId, u64, Bytes),
    /// Reads up to so many bytes at a position of such a file.
    Read(FileId, u64, u32),
    /// Makes the content of such a file durable.
    Sync(FileId),
    /// Removes all such files, except that it replaces these with durable new copies of up to so many bytes.
    Recopy(Vec<(FileId, u64)>),
}

/// The result of a successful [`Op`].
#[derive(Clone, Default, Debug)]
pub struct Output {
    /// The response, or the bytes that were read.
    pub bytes: Bytes,
    /// The names and sizes in a page of a listing.
    pub objects: Vec<(String, u64)>,
    /// The names among them that the page shows in an archive, from which they cannot be read.
    pub archived: Vec<String>,
    /// The token of the next page.
    pub next: Option<String>,
}

/// The reason why an [`Op`] has failed.
#[derive(Clone, Debug)]
pub enum Failure {
    /// The object or the file does not exist.
    Missing,
    /// It has failed, and may still take effect.
    Failed(String),
    /// A repetition would fail too.
    Refused(String),
    /// This object cannot be read, and a repetition would fail too: it is archived, denied or on a faulty medium. The
    /// rest of the store is accessible, and the object may be intact.
    Unreadable(String),
    /// The store does not delete or replace this object until a retention period or a hold ends.
    Protected(String),
}

/// The result of an [`Op`].
pub type Done = Result<Output, Failure>;

/// The wait for the number and the result of an operation.
pub type Next<'a> = Pin<Box<dyn Future<Output = Option<(u64, Done)>> + 'a>>;

/// What a command reports while it runs.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// So many bytes of a total are done.
    Bytes(u64, u64),
    /// The command makes a new cut for this reason.
    Retrying(&'a str),
    /// The backup is stored, but the cluster has not recorded it, for this reason.
    Unrecorded(&'a str),
    /// The command is at a commit point.
    Committing(CommitPoint),
}

/// Performs the I/O of a command.
pub trait Host {
    /// Returns the current time.
    fn now(&self) -> Now;
    /// Starts an operation, and returns a number that it has not returned before.
    fn start(&mut self, op: Op) -> u64;
    /// Waits for any operation to end. Returns `None` once the deadline has passed.
    fn next(&mut self, deadline: Option<Instant>) -> Next<'_>;
    /// Shows the progress.
    fn report(&mut self, progress: Progress<'_>);
    /// Returns the planted bugs of a simulated run.
    fn mutants(&self) -> Mutants {
        Mutants::NONE
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Missing => Self::Io("an object has disappeared from the store".to_owned()),
            Failure::Failed(reason) | Failure::Unreadable(reason) | Failure::Protected(reason) => Self::Io(reason),
            Failure::Refused(reason) => Self::Refused(reason),
        }
    }
}

/// Matches the results of a host to the operations that a command still waits for.
pub(super) struct Io<'a> {
    pub(super) host: &'a mut dyn Host,
    awaited: BTreeMap<u64, Option<Done>>,
    /// The requests that keep the pins alive during every wait.
    pub(super) renewals: Vec<Op>,
    next_renewal: Instant,
    /// The writes and deletions in flight.
    changes: VecDeque<u64>,
}

impl<'a> Io<'a> {
    pub(super) fn new(host: &'a mut dyn Host) -> Self {
        let next_renewal = Instant::default();
        Self { host, awaited: BTreeMap::new(), renewals: Vec::new(), next_renewal, changes: VecDeque::new() }
    }

    pub(super) fn now(&self) -> Instant {
        self.host.now().mono
    }

    pub(super) fn start(&mut self, op: Op) -> u64 {
        let ticket = self.host.start(op);
        self.awaited.insert(ticket, None);
        ticket
    }

    /// Discards the results of all reads in flight.
    pub(super) fn forget_reads(&mut self) {
        self.awaited.retain(|ticket, _| self.changes.contains(ticket));
    }

    /// Waits for one result of the host, or until the deadline or the next renewal.
    async fn advance(&mut self, deadline: Option<Instant>) {
        if self.now() >= self.next_renewal {
            self.next_renewal = self.now() + RENEW_EVERY;
            self.renewals.iter().for_each(|op| _ = self.host.start(op.clone()));
        }
        let renewal = (!self.renewals.is_empty()).then_some(self.next_renewal);
        if let Some((ticket, done)) = self.host.next(deadline.into_iter().chain(renewal).min()).await {
            self.awaited.entry(ticket).and_modify(|slot| *slot = Some(done));
        }
    }

    /// Returns the result of an operation, which fails if the deadline passes first.
    pub(super) async fn wait_until(&mut self, ticket: u64, deadline: Option<Instant>) -> Done {
        while matches!(self.awaited.get(&ticket), Some(None)) && deadline.is_none_or(|at| self.now() < at) {
            self.advance(deadline).await;
        }
        self.awaited.remove(&ticket).flatten().unwrap_or_else(|| Err(Failure::Failed("it does not respond".to_owned())))
    }

    pub(super) async fn run(&mut self, op: Op) -> Done {
        let ticket = self.start(op);
        self.wait_until(ticket, None).await
    }

    pub(super) async fn sleep_until(&mut self, deadline: Instant) {
        while self.now() < deadline {
            self.advance(Some(deadline)).await;
        }
    }

    /// Starts a write or a deletion once few enough are in flight. It may return the failure of an earlier one.
    pub(super) async fn change(&mut self, op: Op) -> Result<(), Error> {
        self.await_changes(IN_FLIGHT_MAX - 1).await?;
        let ticket = self.start(op);
        self.changes.push_back(ticket);
        Ok(())
    }

    /// Waits until all changes have succeeded.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        self.await_changes(0).await
    }

    async fn await_changes(&mut self, left: usize) -> Result<(), Error> {
        while self.changes.len() > left
            && let Some(ticket) = self.changes.pop_front()
        {
            self.wait_until(ticket, None).await?;
        }
        Ok(())
    }

    /// Deletes objects of the backups' store, several at a time. Returns their results in order, whichever fail.
    pub(super) async fn delete_all(&mut self, names: &[String]) -> Vec<Result<(), Failure>> {
        let mut deletions = Reads::new(names.iter().map(|name| Op::Store(StoreCommand::Delete { name: name.clone() })));
        let mut results = Vec::new();
        for _ in names {
            results.push(deletions.next(self).await.map(drop));
        }
        results
    }

    /// Returns what follows `prefix` in each name below it, with the object's size.
    pub(super) async fn list(&mut self, to: fn(StoreCommand) -> Op, prefix: &str) -> Result<Vec<(String, u64)>, Error> {
        Ok(self.listing(to, prefix).await?.objects)
    }

    /// Like [`Self::list`], and also returns which objects are archived.
    pub(super) async fn listing(&mut self, to: fn(StoreCommand) -> Op, prefix: &str) -> Result<Listing, Error> {
        let relative = |name: &str| name.strip_prefix(prefix).map(str::to_owned);
        let mut all = Listing::default();
        let mut page = None;
        loop {
            let output = self.run(to(StoreCommand::List { prefix: prefix.into(), page })).await?;
            all.objects.extend(output.objects.iter().filter_map(|(name, size)| Some((relative(name)?, *size))));
            all.archived.extend(output.archived.iter().filter_map(|name| relative(name)));
            if output.next.is_none() {
                return Ok(all);
            }
            page = output.next;
        }
    }
}

/// The objects below a prefix, named by what follows it.
#[derive(Default, Debug)]
pub(super) struct Listing {
    /// The name and the size of each object.
    pub(super) objects: Vec<(String, u64)>,
    /// The names of those that are listed as archived. S3 does not show the archives of Intelligent-Tiering.
    pub(super) archived: BTreeSet<String>,
}

/// Runs reads ahead of their use, and returns their results in order.
pub(super) struct Reads<'a> {
    ops: Box<dyn Iterator<Item = Op> + 'a>,
    in_flight: VecDeque<u64>,
}

impl<'a> Reads<'a> {
    pub(super) fn new(ops: impl Iterator<Item = Op> + 'a) -> Self {
        Self { ops: Box::new(ops), in_flight: VecDeque::new() }
    }

    pub(super) async fn next(&mut self, io: &mut Io<'_>) -> Done {
        let wanted = IN_FLIGHT_MAX - self.in_flight.len();
        for op in self.ops.by_ref().take(wanted) {
            self.in_flight.push_back(io.start(op));
        }
        let ticket = self.in_flight.pop_front().expect("each result belongs to a read");
        io.wait_until(ticket, None).await
    }
}
