//! All tests of the checkers that use it as others do, in one program: it is linked once, and they run side by side.

mod answers_are_modelled;
mod client_accepts_a_log;
mod client_violations;
mod connect_cluster;
mod fields_are_read;
mod history_format;
mod offsets_expire_on_time;
mod producers_are_judged;
mod responses_in_line;
mod retention_follows_configs;
mod sequences_in_flight;
mod sql;
mod transactions;
mod whitebox_accepts_raft;
mod whitebox_audits;
mod whitebox_commands;
mod whitebox_identities;
mod whitebox_violations;
