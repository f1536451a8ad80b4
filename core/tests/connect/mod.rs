//! Connectors and tasks, through the doors that hosts use.

mod datagen;
mod edited_files;
mod files;
mod http;
mod offsets;
mod plugins;
mod registered;
mod settings;
mod sharing;
mod task;
mod worker;
