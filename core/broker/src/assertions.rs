//! Assertions that run only in simulations and tests.
//!
//! A plain `assert!` also runs in the server. It must be cheap, and neither a planted bug nor any bytes from a client,
//! a peer, a disk or an object store may reach it. All other assertions use these macros. Their first argument is the
//! component's copy of [`Config::runs_checks`](crate::config::Config::runs_checks).

/// Like `assert!`, but evaluates the condition only if checks are on.
macro_rules! test_assert {
    ($checks:expr, $condition:expr, $reason:literal $(,)?) => {
        if $checks {
            assert!($condition, $reason);
        }
    };
}

/// Calls a `check*` function if checks are on.
macro_rules! test_check {
    ($checks:expr, $call:expr $(,)?) => {
        if $checks {
            $call;
        }
    };
}
