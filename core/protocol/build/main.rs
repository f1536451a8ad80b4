//! Generates the Kafka codec from `src/kafka/schema.txt`.

#![allow(clippy::disallowed_methods, reason = "a build script writes files")]

#[macro_use]
mod schema;
mod api;
mod errors;
mod messages;

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    schema::rerun_only_if_rebuilt();
    let apis = schema::apis();
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    let out = Path::new(&out);
    fs::write(out.join("api.rs"), api::generate(&apis))?;
    fs::write(out.join("messages.rs"), messages::generate(&apis))?;
    fs::write(out.join("response_errors.rs"), errors::generate(&apis))
}
