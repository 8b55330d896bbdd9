//! The command line, against brokers and on directories.

mod admin;
mod check;
mod command_line;
mod consume;
mod due_records;
mod dump_segment;
mod erase;
mod exporter;
mod groups;
mod inspection;
mod managed;
mod open_files;
mod other_tools;
mod pipes;
mod produce;
mod reading;
mod saved_files;
mod shared_directory;
mod top;
mod transcripts;
mod tunnels;
mod verify;
mod verify_directories;
mod work;
