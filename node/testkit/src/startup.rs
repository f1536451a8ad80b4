//! Removes what the test program has inherited. This runs before `main`, because the environment and the signal mask
//! of all threads can only be changed while there is one thread.
#![allow(unsafe_code, reason = "the standard library has no safe interface for any of this")]

use std::{env, mem, ptr, thread};

use rustix::process::{Resource, getrlimit, setrlimit};

/// The prefixes of the variables that the product reads, apart from those for proxies.
const PRODUCT_VARIABLES: [&str; 3] = ["TIDELOG_", "KAFKA_", "SSL_CERT_"];
/// The prefixes of the variables that control the tests themselves.
const TEST_VARIABLES: [&str; 3] = ["TIDELOG_TEST_", "TIDELOG_UPDATE_", "TIDELOG_BINARY"];

#[used]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = before_main;

extern "C" fn before_main() {
    remove_product_variables();
    reset_signals();
    set_default_test_threads();
    raise_file_limit();
}

/// The tests need Linux's default limit on open files. That of macOS is 256.
fn raise_file_limit() {
    const FILES_MIN: u64 = 1024;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < FILES_MIN) {
        limit.current = Some(FILES_MIN);
        // Under a lower hard limit, only the tests with many files fail.
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

fn remove_product_variables() {
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy().to_uppercase();
        let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
        if text.ends_with("_PROXY") || (has_prefix(&PRODUCT_VARIABLES) && !has_prefix(&TEST_VARIABLES)) {
            // SAFETY: there is no other thread yet.
            unsafe { env::remove_var(name) };
        }
    }
}

/// Tests that start processes mostly wait, so more of them can run at once than there are cores.
fn set_default_test_threads() {
    const THREADS_MIN: usize = 8;
    let has_few_cores = thread::available_parallelism().is_ok_and(|cores| cores.get() < THREADS_MIN);
    if has_few_cores && env::var_os("RUST_TEST_THREADS").is_none() {
        // SAFETY: there is no other thread yet.
        unsafe { env::set_var("RUST_TEST_THREADS", THREADS_MIN.to_string()) };
    }
}

/// Unblocks all signals, and gives each ignored signal a handler that does nothing. The test program thus still
/// survives a hangup under `nohup`, but its children start with the default action, because `exec` resets handlers.
fn reset_signals() {
    extern "C" fn do_nothing(_: libc::c_int) {}

    // Terminal I/O that raises one of the excepted signals would be restarted forever after a handler.
    for signal in (1..32).filter(|signal| ![libc::SIGTTIN, libc::SIGTTOU].contains(signal)) {
        // SAFETY: all zeros is a valid `sigaction`, the pointers are valid, and the handler is async-signal-safe.
        unsafe {
            let mut action: libc::sigaction = mem::zeroed();
            if libc::sigaction(signal, ptr::null(), &mut action) == 0 && action.sa_sigaction == libc::SIG_IGN {
                libc::signal(signal, do_nothing as *const () as libc::sighandler_t);
            }
        }
    }
    // SAFETY: `sigemptyset` initializes the set, and the pointers are valid.
    unsafe {
        let mut empty: libc::sigset_t = mem::zeroed();
        libc::sigemptyset(&mut empty);
        libc::sigprocmask(libc::SIG_SETMASK, &empty, ptr::null_mut());
    }
}
