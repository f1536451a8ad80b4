//! Tests of the SDK through its public interface.

mod manifest;
mod wire;
