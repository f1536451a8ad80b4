//! The stored data and the interfaces of all releases.

mod cluster_data;
mod data_dir;
mod interface;
