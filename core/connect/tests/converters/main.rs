//! The converters that use a schema registry, against a registry in memory.

mod fixture;
mod golden;
mod mapping;
mod round_trip;
mod selection;
