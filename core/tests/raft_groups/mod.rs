//! One replica of a Raft group by itself: the test plays its disk, its clock and the other members.

mod answer_what_is_asked;
mod campaign_in_time;
mod change_members;
mod let_go_of_entries;
