//! The journal: writing, recycling and recovery.

mod crashes;
mod damage_reports;
mod file_release;
mod file_sizes;
mod foreign_files;
mod group_commit;
mod outlines;
mod recovery;
mod recovery_reads;
mod recycling;
mod spare_files;
mod torn_base_record;
mod torn_or_corrupt;
