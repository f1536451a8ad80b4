//! Sets `TIDELOG_VERSION` to the package version and the commit, for example `0.2.0 (1a2b3c4)`. Also sets
//! `TIDELOG_CARGO_PROFILE` to the directory of the profile, and `cfg(unoptimized)` at level 0.
//!
//! `sim/build.rs` and `jepsen/build.rs` are links to this file. A new commit rebuilds the whole package, so each
//! keeps its large library in a crate below it. Uncommitted changes are not reflected.

#![allow(clippy::disallowed_macros, clippy::disallowed_methods, reason = "cargo reads a build script's stdout")]

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // For builds from an exported source tree.
    println!("cargo::rerun-if-env-changed=TIDELOG_COMMIT");
    let commit = env::var("TIDELOG_COMMIT").ok().or_else(packaged_commit).or_else(checked_out_commit);
    let commit = commit.as_deref().and_then(|commit| commit.get(..7)).unwrap_or("unknown commit");
    println!("cargo::rustc-env=TIDELOG_VERSION={} ({commit})", env!("CARGO_PKG_VERSION"));

    // The path ends with PROFILE/build/PACKAGE/out.
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    let profile = Path::new(&out).iter().rev().skip_while(|part| *part != "build").nth(1).unwrap_or_default();
    println!("cargo::rustc-env=TIDELOG_CARGO_PROFILE={}", profile.display());
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimized");
    }
}

/// The commit that `cargo package` recorded.
fn packaged_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, after_key) = info.split_once("\"sha1\"")?;
    after_key.split('"').nth(1).map(str::to_owned)
}

fn checked_out_commit() -> Option<String> {
    // The sources may have been unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // The reflog covers a branch that is packed and therefore has no file.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Watching a missing file would rerun this script in every build.
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
