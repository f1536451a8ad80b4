//! Moves of replicas, elections, the balancer and forced recovery, on whole brokers.

mod balancer;
mod damage;
mod damaged_journals;
mod damaged_memory;
mod damaged_objects;
mod faults;
mod forgotten;
mod formats;
mod full_disks;
mod growth;
mod healing;
mod outdated;
mod recovery;
mod remote_segments;
mod requests;
mod store_counter;
mod store_health;
mod support;
mod tiered;
mod transactions;
mod truncation;
