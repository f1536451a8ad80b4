//! All tests of the node that use it as others do, in one program: it is linked once, and they run side by side.

mod broker_settings;
mod cluster;
mod commands;
mod common;
mod connect_cluster;
mod connections;
mod console;
mod data_directory;
mod disk_commands;
mod edited_files;
mod end_to_end;
mod few_files;
mod file_rotation;
mod flags;
mod health;
mod log_format;
mod metrics;
mod open_port;
mod peer_port;
mod plugin_host;
mod plugin_new;
mod processes;
mod recording;
mod released;
mod rest_api;
mod unread_output;
