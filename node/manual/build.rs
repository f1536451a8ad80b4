//! Writes each Rust block of the user manual to `PAGE-N.rs`, and the test that `shrink --test` prints to `shrunk.rs`.

#![allow(clippy::disallowed_macros, clippy::disallowed_methods, reason = "a build script reads and writes files")]

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const SECTIONS: [&str; 5] = ["connect", "operate", "reference", "test", "use"];
const SHRUNK_TEST: &str = "../../sim/src/cli/shrunk_test.in";

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let mut pages = vec![PathBuf::from("../../README.md")];
    for section in SECTIONS {
        find_pages(&Path::new("../../docs").join(section), &mut pages)?;
    }
    let mut names = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page)?;
        let stem = page.file_stem().unwrap_or_default().display();
        for (index, rest) in text.split("```rust\n").skip(1).enumerate() {
            let name = format!("{stem}-{}", index + 1);
            let block = rest.split("```").next().unwrap_or(rest);
            write_block(&out.join(format!("{name}.rs")), block)?;
            names.push(name);
        }
    }
    names.sort();
    println!("cargo::rustc-env=BLOCKS={}", names.join(" "));
    for source in ["../../README.md", "../../docs", SHRUNK_TEST] {
        println!("cargo::rerun-if-changed={source}");
    }
    write_block(&out.join("shrunk.rs"), &fs::read_to_string(SHRUNK_TEST)?)
}

fn find_pages(folder: &Path, pages: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in folder.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            find_pages(&path, pages)?;
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
    Ok(())
}

/// Turns tests into functions, because some need a user's files. `include!` takes statements only as one expression.
fn write_block(path: &Path, block: &str) -> io::Result<()> {
    let code = block.replace("#[test]\n", "pub(crate) ");
    fs::write(path, if code.contains("fn ") { code } else { format!("{{\n{code}}}") })
}
