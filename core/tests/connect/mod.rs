//! Connectors and tasks, through the doors that hosts use.

mod bad_records;
mod datagen;
mod distributed;
mod edited_files;
mod files;
mod http;
mod inherited_settings;
mod isolation;
mod offsets;
mod own_flush;
mod plugins;
mod registered;
mod registry_settings;
mod settings;
mod sharing;
mod task;
mod with_broker;
mod worker;
