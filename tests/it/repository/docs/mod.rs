//! The manual is true: its shell examples run and print what they show, its tables match the source, and its links resolve.

mod examples;
mod markdown;
mod references;
mod shell;
mod tables;
