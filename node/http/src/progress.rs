//! Notifies a blocked caller that its transfer still moves, so that its own deadline can limit stalls and not totals.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::time::{Duration, Instant};

/// The shortest time between two notifications. The first bytes, which only fill a buffer, cause none.
const INTERVAL: Duration = Duration::from_millis(500);

thread_local! {
    static WATCHERS: RefCell<Vec<Watcher>> = const { RefCell::new(Vec::new()) };
}

struct Watcher {
    notify: Box<dyn Fn()>,
    last: Instant,
}

/// Watches the transfers of the current thread until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Watch(PhantomData<*const ()>);

impl Watch {
    /// Calls `notify` about twice per second while bytes are sent or received. It must not transfer any itself.
    pub fn start(notify: Box<dyn Fn()>) -> Self {
        WATCHERS.with_borrow_mut(|watchers| watchers.push(Watcher { notify, last: Instant::now() }));
        Self(PhantomData)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        WATCHERS.with_borrow_mut(Vec::pop);
    }
}

/// Reports that the current thread has transferred some bytes.
pub fn report() {
    WATCHERS.with_borrow_mut(|watchers| {
        for watcher in watchers {
            if watcher.last.elapsed() >= INTERVAL {
                watcher.last = Instant::now();
                (watcher.notify)();
            }
        }
    });
}
