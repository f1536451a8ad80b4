//! Explores with loom how threads hand the driver to each other.
//!
//! It compiles the server's own `host/queue.rs` and `server/driver_thread.rs`, with loom's locks, a virtual clock and a stub for the
//! driver. In every schedule:
//!
//! - Each message is handled once, in the order of its sender, and each alarm fires. The stub stops only after all of
//!   them, so one that is left waiting shows as a deadlock.
//! - Only one thread runs the driver at a time, and none after it has stopped.
//! - All threads end, and the messages that were not handled are dropped.

// The included files name `std` and `tokio`. Here both mean this crate, which replaces `sync`, `task` and `time`.
extern crate self as std;
extern crate self as tokio;
extern crate std as real_std;

mod driver;
#[path = "../../server/src/host/queue.rs"]
mod host;
mod sync;
mod task;
#[path = "../../server/src/server/driver_thread.rs"]
mod thread;
mod time;

use real_std::{any, collections, fmt, mem, panic};

use driver::{Driver, Ended};
use inbox::{Kind, Message};
use time::Instant;

mod inbox {
    use crate::sync::Arc;

    /// Small, so that the scripts exceed it.
    pub(crate) const BATCH_MESSAGES_MAX: usize = 2;

    #[derive(Clone, Copy, PartialEq, Debug)]
    pub(crate) enum Kind {
        Input,
        SetAlarm,
        Stop,
    }

    pub(crate) struct Message {
        pub(crate) kind: Kind,
        pub(crate) sender: usize,
        /// Its position among the messages of its sender.
        pub(crate) sequence: usize,
        /// Counts the messages that have not been dropped.
        pub(crate) _count: Arc<()>,
    }
}

/// The real module needs a tokio runtime.
mod inline_tasks {
    pub(crate) struct Woken;

    pub(crate) fn collect() -> Woken {
        Woken
    }

    impl Woken {
        pub(crate) fn run(self) {}
    }
}

/// A call of the queue's `Sender`.
#[derive(Clone, Copy, Debug)]
enum Call {
    Send(Kind),
    Defer(Kind),
    SendAndRun(Kind),
}

/// What a network thread or a disk thread may do.
const SCRIPTS: [&[Call]; 8] = {
    use Call::{Defer, Send, SendAndRun};
    use Kind::{Input, SetAlarm, Stop};
    [
        &[Send(Input)],
        &[SendAndRun(Input)],
        &[Defer(Input), Defer(Input)],
        &[Send(Input), Defer(Input)],
        &[Defer(Input), SendAndRun(Input)],
        &[Defer(SetAlarm)],
        &[Defer(Stop)],
        &[Send(Stop)],
    ]
};

fn run(scripts: [&'static [Call]; 2], alarm: Option<Instant>) {
    time::reset();
    let (sender, receiver) = host::channel();
    let count = sync::Arc::new(());
    let threads = [0, 1].map(|number| {
        let sender = sender.clone();
        let count = count.clone();
        loom::thread::spawn(move || {
            for (sequence, call) in scripts[number].iter().enumerate() {
                let message = |kind| Message { kind, sender: number, sequence, _count: count.clone() };
                match *call {
                    Call::Send(kind) => _ = sender.send(message(kind)),
                    Call::Defer(kind) => _ = sender.defer(message(kind)),
                    Call::SendAndRun(kind) => sender.send_and_run(message(kind), 1),
                }
            }
        })
    });
    let task = loom::thread::spawn(move || task::run(sender.run_deferred(inbox::BATCH_MESSAGES_MAX)));
    let messages = scripts.concat().len();
    assert_eq!(thread::drive(Driver::new(messages, alarm), &receiver), Ended::Stopped);
    drop(receiver);
    task::stop();
    for thread in threads.into_iter().chain([task]) {
        thread.join().expect("a sender does not panic");
    }
    assert_eq!(sync::Arc::strong_count(&count), 1, "a message is left in the queue");
}

fn main() {
    let mut model = loom::model::Builder::new();
    model.preemption_bound.get_or_insert(2);
    for (nth, first) in SCRIPTS.into_iter().enumerate() {
        for second in &SCRIPTS[nth..] {
            for alarm in [None, Some(time::SOON), Some(time::NEVER)] {
                println!("{first:?} and {second:?}, with the alarm {alarm:?}");
                model.check(move || run([first, second], alarm));
            }
        }
    }
    println!("all schedules pass");
}
