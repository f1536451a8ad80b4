//! How the program was built. The program supplies this at run time, so that a new commit does not rebuild the
//! libraries.

use std::sync::OnceLock;

/// The version, and whether the program is optimized.
static INFO: OnceLock<(&str, bool)> = OnceLock::new();

/// Only the first call has an effect.
pub fn set(version: &'static str, is_optimized: bool) {
    INFO.get_or_init(|| (version, is_optimized));
}

/// Returns the version that was set, such as `0.2.0 (1a2b3c4)`, or else that of the package.
pub fn version() -> &'static str {
    INFO.get().map_or(env!("CARGO_PKG_VERSION"), |(version, _)| version)
}

/// Returns the line with which an unoptimized program says so. It is empty for any other.
pub fn notice() -> &'static str {
    match INFO.get() {
        Some((_, false)) => "This build is unoptimized. For real use, run: cargo run --release --bin tidelog -- node\n",
        _ => "",
    }
}
