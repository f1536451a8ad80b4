//! The connectors that run persistent SQL queries, as state machines without I/O.
