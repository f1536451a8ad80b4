//! Turns a panic into its message, for a report.

#![allow(clippy::disallowed_types, reason = "a panic hook can only reach global state")]

use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::thread::{self, ThreadId};

/// A call of [`catch_panic`] that has not returned.
struct Catcher {
    thread: ThreadId,
    message: Option<String>,
}

/// Returns the catchers of all threads, outermost first.
fn catchers() -> MutexGuard<'static, Vec<Catcher>> {
    static CATCHERS: Mutex<Vec<Catcher>> = Mutex::new(Vec::new());
    CATCHERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `action`. If it panics, prints nothing, and returns the message followed by ` (FILE:LINE)`.
pub fn catch_panic<T>(action: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let thread = thread::current().id();
            match catchers().iter_mut().rfind(|catcher| catcher.thread == thread) {
                Some(catcher) => catcher.message = Some(describe(info)),
                None => print(info),
            }
        }));
    });
    let thread = thread::current().id();
    catchers().push(Catcher { thread, message: None });
    let result = catch_unwind(AssertUnwindSafe(action));
    let mut catchers = catchers();
    let innermost = catchers.iter().rposition(|catcher| catcher.thread == thread);
    // There is no message if a test has replaced the hook.
    let message = innermost.and_then(|index| catchers.remove(index).message);
    result.map_err(|payload| message.unwrap_or_else(|| text_of(&*payload)))
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let location = info.location().map_or(String::new(), |at| format!(" ({}:{})", at.file(), at.line()));
    text_of(info.payload()) + &location
}

fn text_of(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("panic without a message").to_owned()
}
