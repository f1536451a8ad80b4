//! Keeps `cargo test` quick without optimization.

use std::sync::LazyLock;

/// Returns `full` if the variable `TIDELOG_TEST_FULL` is 1, as it is in `.ci/full`, and otherwise `quick`.
pub fn size<T>(quick: T, full: T) -> T {
    static IS_FULL: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("TIDELOG_TEST_FULL").is_some_and(|it| it == "1"));
    if *IS_FULL { full } else { quick }
}
