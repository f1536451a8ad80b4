//! The REST proxy against a real broker and a real schema registry.

mod consume;
mod fixture;
mod produce;
