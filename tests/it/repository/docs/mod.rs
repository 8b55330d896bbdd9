//! The manual is true: its shell examples run and print what they show, its tables match the source, and its links resolve.
//! It also keeps its structure, of short guides and an index.

mod examples;
mod markdown;
mod references;
mod shell;
mod structure;
mod tables;
