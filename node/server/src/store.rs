//! Runs the broker's commands on its object store.
//!
//! Reads, the marker with the counter, and all other commands have separate threads, so that none of them waits behind
//! another kind. The threads are never joined: a store that hangs must not delay a shutdown, and the broker expects
//! that a command may take effect after it has stopped.
//!
//! A command makes progress while its bytes move, or while it waits behind commands whose bytes move. It fails only if
//! it has made none for the whole deadline.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::time::{Duration, Instant};

use tidelog_broker::effect::Input;
use tidelog_broker::object_store::names::{COUNTER_FOLDER, Kind, Object, ObjectHash};
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreOutput, StoreResult};
use tidelog_protocol::id::OpId;
use tidelog_service::warn;
use tidelog_store::{Store, Watch};

use crate::inbox::Inbox;

const READ_THREADS: usize = 16;
const WRITE_THREADS: usize = 8;
const _: () = assert!(READ_THREADS + WRITE_THREADS < tidelog_store::CALLS_MAX);

/// Longer than the timeouts of one HTTP request together. It is for a file system, whose calls have none.
pub(crate) const DEADLINE: Duration = Duration::from_secs(150);
const CHECKS_PER_DEADLINE: u32 = 30;
/// The shortest time between two reports of a command's progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// An empty file in the data directory of a node that last ran with a store.
const IN_USE_FILE: &str = "tiered";

/// The threads. When this is dropped, the commands that have not begun are discarded.
pub(crate) struct StoreThreads {
    shared: Arc<Shared>,
    reads: mpsc::Sender<OpId>,
    writes: mpsc::Sender<OpId>,
    marker: mpsc::Sender<OpId>,
    _stop_deadlines: mpsc::Sender<()>,
}

struct Shared {
    store: Store,
    inbox: Inbox,
    /// The commands without a result. The thread that removes one reports it.
    pending: Mutex<BTreeMap<OpId, Pending>>,
}

struct Pending {
    command: StoreCommand,
    /// The threads for which it waits, until it begins.
    queue: Option<Pool>,
    /// The time of its submission, or of the last report of its progress.
    last_progress: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pool {
    Reads,
    Writes,
    Marker,
}

impl Pool {
    fn of(command: &StoreCommand) -> Self {
        match command {
            // Of the broker's objects, only the marker lies directly in the cluster's folder.
            StoreCommand::Get { name, .. } if name.matches('/').count() == 1 => Self::Marker,
            StoreCommand::Put { name, .. }
            | StoreCommand::List { prefix: name, .. }
            | StoreCommand::Delete { name }
                if name.split('/').nth(1) == Some(COUNTER_FOLDER) =>
            {
                Self::Marker
            }
            StoreCommand::Get { .. } => Self::Reads,
            _ => Self::Writes,
        }
    }
}

impl StoreThreads {
    /// Starts the threads, without using the store. Results are sent to `inbox`.
    pub(crate) fn start(store: Store, inbox: &Inbox, deadline: Duration) -> io::Result<Self> {
        let shared = Arc::new(Shared { store, inbox: inbox.clone(), pending: Mutex::default() });
        let (stop_deadlines, stopped) = mpsc::channel();
        let watched = Arc::clone(&shared);
        std::thread::Builder::new().name("store-deadlines".to_owned()).spawn(move || {
            while stopped.recv_timeout(deadline / CHECKS_PER_DEADLINE) == Err(mpsc::RecvTimeoutError::Timeout) {
                watched.fail_overdue(deadline);
            }
        })?;
        Ok(Self {
            reads: start_pool("store-read", READ_THREADS, &shared)?,
            writes: start_pool("store-write", WRITE_THREADS, &shared)?,
            marker: start_pool("store-marker", 1, &shared)?,
            _stop_deadlines: stop_deadlines,
            shared,
        })
    }

    /// Queues a command.
    pub(crate) fn submit(&self, op: OpId, command: StoreCommand) {
        let pool = Pool::of(&command);
        let queue = match pool {
            Pool::Reads => &self.reads,
            Pool::Writes => &self.writes,
            Pool::Marker => &self.marker,
        };
        self.shared.pending().insert(op, Pending { command, queue: Some(pool), last_progress: Instant::now() });
        queue.send(op).expect("the threads run until their queue is dropped");
    }
}

impl Drop for StoreThreads {
    fn drop(&mut self) {
        self.shared.pending().clear();
    }
}

fn start_pool(name: &str, threads: usize, shared: &Arc<Shared>) -> io::Result<mpsc::Sender<OpId>> {
    let (sender, queue) = mpsc::channel();
    let queue = Arc::new(Mutex::new(queue));
    for _ in 0..threads {
        let queue = Arc::clone(&queue);
        let next = move || queue.lock().expect("the queue's lock is not poisoned").recv().ok();
        let shared = Arc::clone(shared);
        let work = move || std::iter::from_fn(next).for_each(|op| shared.run(op));
        std::thread::Builder::new().name(name.to_owned()).spawn(work)?;
    }
    Ok(sender)
}

impl Shared {
    fn pending(&self) -> MutexGuard<'_, BTreeMap<OpId, Pending>> {
        self.pending.lock().expect("the lock of the commands is not poisoned")
    }

    /// Takes a command out of its queue, unless it has failed there.
    fn begin(&self, op: OpId) -> Option<StoreCommand> {
        let mut all = self.pending();
        let pending = all.get_mut(&op)?;
        pending.queue = None;
        Some(pending.command.clone())
    }

    fn run(self: &Arc<Self>, op: OpId) {
        let Some(command) = self.begin(op) else { return };
        let pool = Pool::of(&command);
        let shared = Arc::clone(self);
        let _watch = Watch::start(Box::new(move || shared.report_progress(op, pool)));
        // A response that makes the library panic must not stop the broker.
        let result = catch_unwind(AssertUnwindSafe(|| execute(&self.store, command)));
        let result = result.unwrap_or_else(|_| Err(StoreError::Failed("the store's client panicked".to_owned())));
        let has_succeeded = result.is_ok();
        self.report(op, result);
        if has_succeeded {
            self.report_progress(op, pool);
        }
    }

    /// Reports the progress of a command of this pool, and of those that wait for the pool.
    fn report_progress(&self, op: OpId, pool: Pool) {
        let now = Instant::now();
        let mut advanced = Vec::new();
        for (other, pending) in self.pending().iter_mut() {
            if (*other == op || pending.queue == Some(pool)) && now >= pending.last_progress + PROGRESS_EVERY {
                pending.last_progress = now;
                advanced.push(*other);
            }
        }
        advanced.into_iter().for_each(|op| self.inbox.input(Input::StoreProgress { op }));
    }

    fn fail_overdue(&self, deadline: Duration) {
        let overdue: Vec<OpId> =
            self.pending().iter().filter(|(_, it)| it.last_progress.elapsed() >= deadline).map(|(op, _)| *op).collect();
        for op in overdue {
            let reason = format!("the store did not respond in {} s; check its server or mount", deadline.as_secs());
            self.report(op, Err(StoreError::Failed(reason)));
        }
    }

    fn report(&self, op: OpId, result: StoreResult) {
        let was_pending = self.pending().remove(&op).is_some();
        if was_pending {
            self.inbox.input(Input::StoreDone { op, result });
        }
    }
}

fn execute(store: &Store, command: StoreCommand) -> StoreResult {
    let result = match command {
        StoreCommand::Put { name, bytes } if !matches_name(&name, &bytes) => {
            return Err(StoreError::Failed("an upload was damaged in memory; check this machine's memory".to_owned()));
        }
        StoreCommand::Put { name, bytes } => store.put(&name, bytes).map(|()| StoreOutput::Done),
        StoreCommand::Get { name, range } => store.get(&name, range).map(StoreOutput::Read),
        StoreCommand::List { prefix, page } => store
            .list(&prefix, page.as_deref())
            .map(|page| StoreOutput::Listed { objects: page.objects, next: page.next }),
        StoreCommand::Delete { name } => store.delete(&name).map(|()| StoreOutput::Done),
    };
    result.map_err(|error| match error {
        tidelog_store::Error::Missing => StoreError::Missing,
        error => StoreError::Failed(error.to_string()),
    })
}

/// Whether the bytes still have the hash in their name, if it has one. The store's checksum covers only later damage.
fn matches_name(name: &str, bytes: &[u8]) -> bool {
    let object = name.rmatch_indices('/').nth(1).and_then(|(at, _)| Object::parse(&name[at + 1..]));
    match object.map(|object| object.kind) {
        Some(Kind::Chunk(hash) | Kind::Summary(hash)) => hash == ObjectHash::of(bytes),
        _ => true,
    }
}

/// Whether the node with this data directory last ran with a store.
pub(crate) fn was_in_use(data_dir: &Path) -> bool {
    data_dir.join(IN_USE_FILE).exists()
}

/// Records whether the node runs with a store. A failure only makes the next start less strict about its settings.
pub(crate) fn set_in_use(data_dir: &Path, is_in_use: bool) {
    let file = data_dir.join(IN_USE_FILE);
    if is_in_use {
        let _ = crate::data_dir::open_or_create(&file);
    } else if std::fs::remove_file(file).is_ok() {
        warn!(
            "this node no longer has an object store, so it cannot upload or read the old records of tiered topics: \
             if there are any, set remote.log.storage.system.enable=true again"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::OpenOptionsExt as _;

    use tidelog_store::StoreConfig;
    use tidelog_testkit::Scratch;

    use super::*;

    #[test]
    fn upload_that_no_longer_matches_its_name_is_refused() {
        let folder = Scratch::new();
        let store = Store::open(&StoreConfig::folder(folder.path()));
        let name = format!("c/t/i/1/0/{:020}-0/{}.chunk", 7, ObjectHash::of(b"good"));
        let put = |bytes: &'static str| execute(&store, StoreCommand::Put { name: name.clone(), bytes: bytes.into() });
        assert_eq!(put("good"), Ok(StoreOutput::Done));
        assert!(matches!(put("gooe"), Err(StoreError::Failed(reason)) if reason.contains("memory")));
        assert_eq!(store.get(&name, None), Ok("good".into()));
    }

    #[test]
    fn reads_that_hang_fail_at_the_deadline_and_delay_no_other_kind_of_command() {
        let folder = Scratch::new();
        // Opening a pipe blocks until it has a writer.
        let pipe = folder.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("mkfifo runs").success());
        let start = |deadline| {
            let (inbox, messages) = Inbox::new(false);
            let threads = StoreThreads::start(Store::open(&StoreConfig::folder(folder.path())), &inbox, deadline);
            let next = move || loop {
                let mut taken = std::collections::VecDeque::new();
                messages.take(&mut taken, 1);
                if let Some(crate::inbox::Message::Input(input, _)) = taken.pop_front()
                    && let Input::StoreDone { op, result } = *input.into_parts().0
                {
                    break (op.0, result);
                }
                std::thread::yield_now();
            };
            (threads.expect("the threads start"), next)
        };
        let get = |name: &str| StoreCommand::Get { name: name.to_owned(), range: None };

        let (threads, next) = start(Duration::from_secs(3600));
        (0..20).for_each(|op| threads.submit(OpId(op), get("pipe")));
        threads.submit(OpId(20), StoreCommand::Put { name: "c/marker-1".to_owned(), bytes: "x".into() });
        assert_eq!(next(), (20, Ok(StoreOutput::Done)));
        threads.submit(OpId(21), get("c/marker-1"));
        assert_eq!(next(), (21, Ok(StoreOutput::Read("x".into()))));
        // A put first compares the file that has its name.
        (30..40).for_each(|op| threads.submit(OpId(op), StoreCommand::Put { name: "pipe".into(), bytes: "".into() }));
        threads.submit(OpId(40), StoreCommand::Put { name: "c/!counter/1".to_owned(), bytes: "".into() });
        threads.submit(OpId(41), StoreCommand::List { prefix: "c/!counter/".to_owned(), page: None });
        assert_eq!(next(), (40, Ok(StoreOutput::Done)));
        assert_eq!(next(), (41, Ok(StoreOutput::Listed { objects: vec![("c/!counter/1".to_owned(), 0)], next: None })));
        drop(threads);

        let (threads, next) = start(Duration::from_millis(30));
        threads.submit(OpId(1), get("pipe"));
        assert!(matches!(next(), (1, Err(StoreError::Failed(reason))) if reason.contains("did not respond")));
        // Releases the threads.
        let _ =
            std::fs::File::options().write(true).custom_flags(rustix::fs::OFlags::NONBLOCK.bits() as i32).open(pipe);
    }
}
