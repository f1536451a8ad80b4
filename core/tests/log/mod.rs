//! The log of one partition, on a disk in memory.

mod aborted_index;
mod compacts;
mod compacts_beside_other_work;
mod compacts_transactions;
mod copies_meet_other_work;
mod finds_damage;
mod formats_stay_readable;
mod judges_its_state;
mod reads_what_was_asked;
mod refuses_damage;
mod replica;
mod support;
mod survives_crashes;
mod takes_copies;
mod transaction_history;
mod transactions_match_a_model;
mod uses_the_disk_sparingly;
