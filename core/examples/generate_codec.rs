//! Regenerates the Kafka codec from `core/protocol/src/kafka/schema.txt`.

#![allow(clippy::disallowed_methods, reason = "it reads and writes files of the repository")]

use std::path::Path;

#[path = "../tests/support/codec_generator.rs"]
mod codec_generator;

fn main() -> std::io::Result<()> {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let schema = std::fs::read_to_string(crate_dir.join(codec_generator::SCHEMA))?;
    for (path, text) in codec_generator::generate(&schema) {
        std::fs::write(crate_dir.join(path), text)?;
    }
    Ok(())
}
