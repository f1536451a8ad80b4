//! The `tidelog` program.
//!
//! A failed command prints one error message to stderr and exits with status 1. A usage error exits with 2. If stdout
//! is a closed pipe, the command exits silently with 141.

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    if cfg!(target_os = "macos") {
        // Its default of 256 is too low for a Connect worker, or for a client of a large cluster.
        tidelog_service::net::raise_file_limit(tidelog_service::net::MACOS_OPEN_MAX);
    }
    tidelog_service::build_info::set(env!("TIDELOG_VERSION"), !cfg!(unoptimized));
    tidelog_cli::main()
}

#[cfg(madsim)]
fn main() {
    eprintln!("this build (--cfg madsim) runs only in simulation tests and has no commands");
}
