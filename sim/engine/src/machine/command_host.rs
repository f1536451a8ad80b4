//! The host of the backup commands. It queues their operations, and its owner carries them out.

#![allow(clippy::disallowed_types, reason = "a suspended command keeps its host, whose owner must reach the queues")]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use tidelog_broker::backup::{Done, Failure, Host, Next, Op, Output, Progress};
use tidelog_broker::commit_point::CommitPoint;
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreOutput};
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};

use super::store::ObjectStore;

/// The length of a page of a listing.
const PAGE_LEN: usize = 7;
/// The duration of each operation of [`run_slowly`].
const SLOW_OPERATION: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Queues {
    pub(crate) now: Now,
    last_ticket: u64,
    pub(crate) started: Vec<(u64, Op)>,
    pub(crate) done: VecDeque<(u64, Done)>,
    /// Until when the command waits.
    pub(crate) deadline: Option<Instant>,
    /// Why the command has last made a new cut.
    pub(crate) reason: String,
    /// The commit point that the command has just passed.
    pub(crate) point: Option<CommitPoint>,
    /// Whether the command has just warned that the cluster has not recorded its backup.
    pub(crate) is_unrecorded: bool,
    mutants: Mutants,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CommandHost(pub(crate) Rc<RefCell<Queues>>);

impl CommandHost {
    pub(crate) fn new(mutants: Mutants) -> Self {
        Self(Rc::new(RefCell::new(Queues { mutants, ..Queues::default() })))
    }
}

impl Host for CommandHost {
    fn now(&self) -> Now {
        self.0.borrow().now
    }

    fn start(&mut self, op: Op) -> u64 {
        let queues = &mut *self.0.borrow_mut();
        queues.last_ticket += 1;
        queues.started.push((queues.last_ticket, op));
        queues.last_ticket
    }

    fn next(&mut self, deadline: Option<Instant>) -> Next<'_> {
        Box::pin(std::future::poll_fn(move |_| {
            let queues = &mut *self.0.borrow_mut();
            queues.deadline = deadline;
            match queues.done.pop_front() {
                None if deadline.is_none_or(|at| queues.now.mono < at) => Poll::Pending,
                result => Poll::Ready(result),
            }
        }))
    }

    fn report(&mut self, progress: Progress<'_>) {
        let queues = &mut *self.0.borrow_mut();
        match progress {
            Progress::Retrying(reason) => reason.clone_into(&mut queues.reason),
            Progress::Committing(point) => queues.point = Some(point),
            Progress::Unrecorded(_) => queues.is_unrecorded = true,
            Progress::Bytes(..) => {}
        }
    }

    fn mutants(&self) -> Mutants {
        self.0.borrow().mutants
    }
}

/// Runs a command until it waits.
pub(crate) fn advance<T>(command: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> Poll<T> {
    command.poll(&mut Context::from_waker(Waker::noop()))
}

/// Runs a command that needs no cluster, and carries out each operation at once.
pub(crate) fn run_offline<T>(command: impl AsyncFnOnce(&mut dyn Host) -> T, mut execute: impl FnMut(Op) -> Done) -> T {
    let mut host = CommandHost::default();
    let queues = host.0.clone();
    let mut command = pin!(command(&mut host));
    loop {
        if let Poll::Ready(result) = advance(command.as_mut()) {
            return result;
        }
        let Queues { started, done, .. } = &mut *queues.borrow_mut();
        assert!(!started.is_empty(), "the command waits although it has no operation in flight");
        done.extend(started.drain(..).map(|(ticket, op)| (ticket, execute(op))));
    }
}

/// Like [`run_offline`] on a slow link: the operations in flight end one by one, each after a minute, and in any order.
pub(crate) fn run_slowly<T>(
    mutants: Mutants,
    rng: &mut Rng,
    command: impl AsyncFnOnce(&mut dyn Host) -> T,
    mut execute: impl FnMut(Op) -> Done,
) -> T {
    let mut host = CommandHost::new(mutants);
    let queues = host.0.clone();
    let mut command = pin!(command(&mut host));
    loop {
        if let Poll::Ready(result) = advance(command.as_mut()) {
            return result;
        }
        let Queues { now, started, done, .. } = &mut *queues.borrow_mut();
        assert!(!started.is_empty(), "the command waits although it has no operation in flight");
        now.mono = now.mono + SLOW_OPERATION;
        let (ticket, op) = started.swap_remove(rng.below(started.len() as u64) as usize);
        done.push_back((ticket, execute(op)));
    }
}

/// Carries out a command's request to a store.
pub(crate) fn request(store: &mut ObjectStore, command: &StoreCommand) -> Done {
    match store.execute(command, PAGE_LEN) {
        Ok(StoreOutput::Read(bytes)) => Ok(Output { bytes, ..Output::default() }),
        Ok(StoreOutput::Listed { objects, next }) => Ok(Output { objects, next, ..Output::default() }),
        Ok(_) => Ok(Output::default()),
        Err(StoreError::Missing) => Err(Failure::Missing),
        Err(error) => Err(Failure::Failed(format!("{error:?}"))),
    }
}
