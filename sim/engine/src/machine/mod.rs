//! A simulated machine: its clocks, its disk and the broker process on it.

pub(crate) mod clock;
pub(crate) mod command_host;
pub(crate) mod damage;
pub mod disk;
pub(crate) mod faulty_store;
pub(crate) mod host;
pub(crate) mod inbox;
pub(crate) mod offline;
pub(crate) mod restore_host;
pub(crate) mod store;
pub(crate) mod volume;
