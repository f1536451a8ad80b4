//! One replica of a Raft group by itself: the test plays its disk, its clock and the other members.

mod answer_what_is_asked;
mod campaign_in_time;
mod change_members;
mod deterministic_elections;
mod invalid_messages_to_new_leader;
mod let_go_of_entries;
mod removed_leaders;
mod snapshots_and_leader_transfer;
mod target_membership;
