//! The tests of the registry that need no broker. The others are in `core/tests/registry`.

mod model;
