//! Turns a panic into its message, for a report.

#![allow(clippy::disallowed_types, clippy::disallowed_macros, reason = "a panic hook can only reach global state")]

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::Once;

thread_local! {
    static MESSAGE: RefCell<Option<String>> = const { RefCell::new(None) };
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `action`. If it panics, prints nothing, and returns the message followed by ` (FILE:LINE)`.
pub fn catch_panic<T>(action: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| match IS_CATCHING.get() {
            true => MESSAGE.set(Some(describe(info))),
            false => print(info),
        }));
    });
    let was_catching = IS_CATCHING.replace(true);
    let result = catch_unwind(AssertUnwindSafe(action));
    IS_CATCHING.set(was_catching);
    // The hook has not run if a test has replaced it.
    result.map_err(|payload| MESSAGE.take().unwrap_or_else(|| text_of(&*payload)))
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let location = info.location().map_or(String::new(), |at| format!(" ({}:{})", at.file(), at.line()));
    text_of(info.payload()) + &location
}

fn text_of(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("panic without a message").to_owned()
}
