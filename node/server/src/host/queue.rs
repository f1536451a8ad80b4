//! A message queue whose senders can run the receiver's handler themselves.
//!
//! Waking a thread costs more CPU than a small request. The receiving thread therefore *lends* its handler to the queue
//! while it sleeps. Senders may [defer](Sender::defer) short work, which wakes no thread. A task
//! [runs](Sender::run_deferred) what has gathered when its thread has nothing more to read.
//!
//! Messages are handled in the order in which they were queued, and by one thread at a time.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;
use tokio::task::yield_now;

use super::inline_tasks;

/// How often the task for deferred messages lets other tasks run first, while they keep adding messages.
const YIELDS_MAX: usize = 4;
/// A yield makes the runtime wake another thread. After this many runs in a row in which it has gathered no message,
/// the task yields only in one of `PROBE_RUNS` runs.
const LONE_RUNS_MAX: u64 = 4;
const PROBE_RUNS: u64 = 16;

/// Handles the messages of a queue, on the receiving thread or on that of a sender.
pub(crate) trait Handler<T>: Any + Send {
    /// Takes and handles one or more of the first messages. Returns false if the handler has stopped and takes no
    /// more. Must not panic.
    fn handle(&mut self, messages: &mut VecDeque<T>) -> bool;
    /// The time at which the receiving thread must run even without a message.
    fn deadline(&self) -> Option<Instant>;
}

/// Creates a queue, and returns both sides.
pub(crate) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let state =
        State { messages: VecDeque::new(), urgent: 0, lent: None, deadline: None, is_wanted: false, is_closed: false };
    let shared = Arc::new(Shared { state: Mutex::new(state), wake: Condvar::new(), has_deferred: Notify::new() });
    (Sender(Arc::clone(&shared)), Receiver(shared))
}

struct Shared<T> {
    state: Mutex<State<T>>,
    wake: Condvar,
    /// Wakes the task that runs the deferred messages.
    has_deferred: Notify,
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        // No handler runs under the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The thread that handles a message, unless another comes first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Runner {
    /// Only the receiving thread.
    Receiver,
    /// The sender's if the handler is idle, and otherwise the receiving thread.
    Sender,
    /// That of the task for deferred messages.
    Task,
}

struct State<T> {
    messages: VecDeque<(T, Runner)>,
    /// The number of messages that are not left to the task.
    urgent: usize,
    /// The handler, while the receiving thread sleeps and no sender runs it.
    lent: Option<Box<dyn Handler<T>>>,
    /// When the receiving thread wakes up by itself.
    deadline: Option<Instant>,
    /// Whether the receiving thread is taking the handler back.
    is_wanted: bool,
    is_closed: bool,
}

impl<T> State<T> {
    fn take(&mut self, taken: &mut VecDeque<T>, count: usize) {
        taken.extend(self.messages.drain(..count).map(|(message, runner)| {
            self.urgent -= usize::from(runner != Runner::Task);
            message
        }));
    }
}

/// The sending side of a queue.
pub(crate) struct Sender<T>(Arc<Shared<T>>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sender")
    }
}

impl<T: 'static> Sender<T> {
    /// Queues a message for the receiving thread. Returns false if the receiver was dropped.
    pub(crate) fn send(&self, message: T) -> bool {
        self.push(message, Runner::Receiver)
    }

    /// Like [`Self::send`], but leaves the message to [`Self::run_deferred`].
    pub(crate) fn defer(&self, message: T) -> bool {
        self.push(message, Runner::Task)
    }

    /// Like [`Self::send`], but handles up to `count_max` messages on this thread if the handler is idle.
    pub(crate) fn send_and_run(&self, message: T, count_max: usize) {
        self.push(message, Runner::Sender);
        self.run(count_max);
    }

    /// Handles the deferred messages, up to `count_max` at a time. Never returns.
    pub(crate) async fn run_deferred(self, count_max: usize) {
        let mut lone_runs = 0;
        loop {
            // The runtime runs this task on the thread that woke it, and resumes it after the other ready tasks.
            self.0.has_deferred.notified().await;
            lone_runs += 1;
            if lone_runs <= LONE_RUNS_MAX || lone_runs % PROBE_RUNS == 0 {
                let mut count = self.0.lock().messages.len();
                for _ in 0..YIELDS_MAX {
                    yield_now().await;
                    let before = std::mem::replace(&mut count, self.0.lock().messages.len());
                    if count > before {
                        lone_runs = 0;
                    }
                    if count <= before || count >= count_max {
                        break;
                    }
                }
            }
            self.run(count_max);
        }
    }

    fn push(&self, message: T, runner: Runner) -> bool {
        let mut state = self.0.lock();
        if state.is_closed {
            // Dropping the message may send another.
            drop(state);
            return false;
        }
        // A thread that runs the handler sees the message by itself.
        let is_idle = state.lent.is_some() && !state.is_wanted;
        let is_first = state.messages.is_empty();
        state.is_wanted |= is_idle && runner == Runner::Receiver;
        state.urgent += usize::from(runner != Runner::Task);
        state.messages.push_back((message, runner));
        drop(state);
        match runner {
            Runner::Receiver if is_idle => self.0.wake.notify_one(),
            Runner::Task if is_idle && is_first => self.0.has_deferred.notify_one(),
            Runner::Receiver | Runner::Task | Runner::Sender => {}
        }
        true
    }

    /// Handles up to `count_max` messages, unless another thread runs the handler. Wakes the runner of the rest.
    fn run(&self, count_max: usize) {
        let mut state = self.0.lock();
        if state.messages.is_empty() || state.is_wanted {
            return;
        }
        let Some(mut handler) = state.lent.take() else { return };
        let count = state.messages.iter().take(count_max).take_while(|(_, runner)| *runner != Runner::Receiver).count();
        let mut taken = VecDeque::new();
        state.take(&mut taken, count);
        drop(state);
        let woken_tasks = inline_tasks::collect();
        let mut is_running = true;
        while is_running && !taken.is_empty() {
            is_running = handler.handle(&mut taken);
        }
        let mut state = self.0.lock();
        let is_sooner = |deadline| state.deadline.is_none_or(|planned| deadline < planned);
        let is_needed = !is_running || state.urgent > 0 || handler.deadline().is_some_and(is_sooner);
        state.is_wanted |= is_needed;
        state.lent = Some(handler);
        let must_wake = state.is_wanted;
        let has_deferred = !state.messages.is_empty();
        drop(state);
        if must_wake {
            self.0.wake.notify_one();
        } else if has_deferred {
            self.0.has_deferred.notify_one();
        }
        woken_tasks.run();
    }
}

/// The receiving side of a queue. Dropping it drops the queued messages.
pub(crate) struct Receiver<T>(Arc<Shared<T>>);

impl<T: 'static> Receiver<T> {
    /// Moves up to `count_max` messages to `taken`.
    pub(crate) fn take(&self, taken: &mut VecDeque<T>, count_max: usize) {
        let mut state = self.0.lock();
        let count = count_max.min(state.messages.len());
        state.take(taken, count);
    }

    /// Lends the handler to the senders until this thread is needed: a message waits for it, the handler has stopped,
    /// or its deadline has passed or moved closer.
    pub(crate) fn lend<H: Handler<T>>(&self, handler: Box<H>) -> Box<H> {
        let deadline = handler.deadline();
        let mut state = self.0.lock();
        if state.urgent > 0 {
            return handler;
        }
        if !state.messages.is_empty() {
            self.0.has_deferred.notify_one();
        }
        state.deadline = deadline;
        state.lent = Some(handler);
        let handler: Box<dyn Any> = loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            state.is_wanted |= left.is_some_and(|left| left.is_zero());
            if state.is_wanted
                && let Some(handler) = state.lent.take()
            {
                break handler;
            }
            state = match left {
                Some(left) if !state.is_wanted => {
                    self.0.wake.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
                Some(_) | None => self.0.wake.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
        };
        state.is_wanted = false;
        handler.downcast().expect("senders return the handler that they took")
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let messages = std::mem::take(&mut state.messages);
        drop(state);
        drop(messages);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::thread::{self, ThreadId};
    use std::time::Duration;

    use super::*;

    const STOP: u32 = u32::MAX;
    const SET_ALARM: u32 = u32::MAX - 1;

    #[derive(Default)]
    struct Log {
        handled: Vec<(u32, ThreadId)>,
        deadline: Option<Instant>,
    }

    impl Handler<u32> for Log {
        fn handle(&mut self, messages: &mut VecDeque<u32>) -> bool {
            let message = messages.pop_front().expect("the handler gets a message");
            self.handled.push((message, thread::current().id()));
            if message == SET_ALARM {
                self.deadline = Some(Instant::now());
            }
            message != STOP
        }

        fn deadline(&self) -> Option<Instant> {
            self.deadline
        }
    }

    /// Runs `send` while another thread has lent its handler. Returns the handled and the remaining messages.
    fn while_lent(send: impl FnOnce(&Sender<u32>)) -> (Vec<u32>, Vec<u32>) {
        let (sender, receiver) = channel();
        let lender = thread::spawn(move || (receiver.lend(Box::<Log>::default()), receiver));
        while sender.0.lock().lent.is_none() {
            thread::yield_now();
        }
        send(&sender);
        let (log, receiver) = lender.join().expect("the lender does not panic");
        assert!(log.handled.iter().all(|(_, thread)| *thread == thread::current().id()));
        let mut remaining = VecDeque::new();
        receiver.take(&mut remaining, usize::MAX);
        (log.handled.iter().map(|(message, _)| *message).collect(), remaining.into())
    }

    fn defer_all(sender: &Sender<u32>, messages: &[u32], count_max: usize) {
        assert!(messages.iter().all(|message| sender.defer(*message)));
        sender.run(count_max);
    }

    #[test]
    fn sender_leaves_its_message_to_the_receiver_if_too_many_are_ahead() {
        let sent = while_lent(|sender| {
            assert!(sender.defer(1) && sender.defer(2));
            sender.send_and_run(3, 2);
        });
        assert_eq!(sent, (vec![1, 2], vec![3]));
    }

    #[test]
    fn task_handles_the_deferred_messages_beyond_its_limit_in_further_runs() {
        let sent = while_lent(|sender| {
            assert!([1, 2, 3, 4, STOP].into_iter().all(|message| sender.defer(message)));
            tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(async {
                tokio::spawn(sender.clone().run_deferred(2));
                while !sender.0.lock().messages.is_empty() {
                    yield_now().await;
                }
            });
        });
        assert_eq!(sent, (vec![1, 2, 3, 4, STOP], vec![]));
    }

    #[test]
    fn task_yields_only_while_that_gathers_messages() {
        while_lent(|sender| {
            let mut task = std::pin::pin!(sender.clone().run_deferred(8));
            let mut is_waiting = || {
                assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                !sender.0.lock().messages.is_empty()
            };
            // Returns whether the task has yielded. With `has_company`, another message arrives meanwhile.
            let mut yields = |has_company: bool| {
                sender.defer(0);
                let has_yielded = is_waiting();
                if has_yielded && has_company {
                    sender.defer(1);
                }
                while is_waiting() {}
                has_yielded
            };
            let lone: Vec<u64> = (1..2 * PROBE_RUNS).filter(|_| yields(false)).collect();
            assert!(lone.into_iter().eq((1..=LONE_RUNS_MAX).chain([PROBE_RUNS])));
            assert!((0..2 * PROBE_RUNS).all(|_| yields(true)));
            sender.send(STOP);
        });
    }

    #[test]
    fn deferred_message_does_not_overtake_a_sent_one() {
        let sent = while_lent(|sender| {
            defer_all(sender, &[1], 8);
            sender.send(2);
            defer_all(sender, &[3], 8);
        });
        assert_eq!(sent, (vec![1], vec![2, 3]));
    }

    #[test]
    fn stopped_handler_gets_no_further_message_and_returns_to_the_receiver() {
        assert_eq!(while_lent(|sender| defer_all(sender, &[STOP, 2], 8)), (vec![STOP], vec![]));
        assert_eq!(while_lent(|sender| defer_all(sender, &[STOP], 8)), (vec![STOP], vec![]));
    }

    #[test]
    fn earlier_deadline_wakes_the_receiver() {
        assert_eq!(while_lent(|sender| defer_all(sender, &[SET_ALARM], 8)), (vec![SET_ALARM], vec![]));
    }

    #[test]
    fn concurrent_senders_lose_no_message_and_keep_their_order() {
        const SENDERS: u32 = 4;
        const EACH: u32 = 5_000;
        let (sender, receiver) = channel();
        let receive = move || {
            let mut log = Box::<Log>::default();
            while log.handled.last().is_none_or(|(message, _)| *message != STOP) {
                let mut taken = VecDeque::new();
                receiver.take(&mut taken, 1);
                if taken.is_empty() {
                    log.deadline = Some(Instant::now() + Duration::from_micros(50));
                    log = receiver.lend(log);
                } else {
                    log.handle(&mut taken);
                }
            }
            log
        };
        let receiving = thread::spawn(receive);
        thread::scope(|scope| {
            for first in (0..SENDERS).map(|nth| nth * EACH) {
                let sender = &sender;
                let send = move |message| match message % 7 {
                    0 => assert!(sender.send(message)),
                    _ => defer_all(sender, &[message], 3),
                };
                scope.spawn(move || (first..first + EACH).for_each(send));
            }
        });
        sender.send(STOP);
        let mut handled: Vec<u32> = receiving.join().unwrap().handled.iter().map(|(message, _)| *message).collect();
        handled.sort_by_key(|message| message / EACH);
        assert!(handled.into_iter().eq((0..SENDERS * EACH).chain([STOP])));
        assert!(!sender.send(1), "the receiver was dropped");
    }
}
