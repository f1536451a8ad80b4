//! Brokers with damaged or full disks.

mod damaged_files;
mod damaged_journals;
mod full_disks;
