//! Tests of the SDK through its public interface.

mod manifest;
mod probe;
mod process;
mod released;
mod sink;
mod source;
mod wire;
mod worker;
