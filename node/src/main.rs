//! The `tidelog` program.

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    tidelog::cli::main()
}

#[cfg(madsim)]
fn main() {
    eprintln!("this build (--cfg madsim) runs only in simulation tests and has no commands");
}
