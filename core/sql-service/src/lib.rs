//! The statements, queries and REST API of tidelog's SQL server, as a state machine without I/O.
