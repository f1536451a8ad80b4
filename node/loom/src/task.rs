//! Stands for tokio. The one task has a thread of its own, which blocks where the task would wait.

use loom::sync::{Condvar, Mutex};
use real_std::future::{Future, pending};
use real_std::pin::pin;
use real_std::task::{Context, Waker};

#[derive(Default)]
struct State {
    is_notified: bool,
    has_stopped: bool,
}

loom::lazy_static! {
    static ref RUNTIME: (Mutex<State>, Condvar) = Default::default();
}

fn update(change: impl FnOnce(&mut State)) {
    change(&mut RUNTIME.0.lock().expect("no thread panics"));
    RUNTIME.1.notify_one();
}

/// Runs the task until [`stop`] is called.
pub(crate) fn run(task: impl Future<Output = ()>) {
    assert!(pin!(task).poll(&mut Context::from_waker(Waker::noop())).is_pending(), "the task has ended");
}

pub(crate) fn stop() {
    update(|state| state.has_stopped = true);
}

/// loom already switches threads at every lock.
pub(crate) async fn yield_now() {}

pub(crate) struct Notify;

impl Notify {
    pub(crate) fn new() -> Self {
        update(|_| {});
        Self
    }

    pub(crate) fn notify_one(&self) {
        update(|state| state.is_notified = true);
    }

    pub(crate) async fn notified(&self) {
        let has_stopped = {
            let mut state = RUNTIME.0.lock().expect("no thread panics");
            while !state.is_notified && !state.has_stopped {
                state = RUNTIME.1.wait(state).expect("no thread panics");
            }
            state.is_notified = false;
            state.has_stopped
        };
        if has_stopped {
            pending::<()>().await;
        }
    }
}
