//! The repository's own rules, and the documentation against the source.

mod docs;
mod help;
mod imports;
mod installing;
mod manual;
mod suggestions;
mod tidy;
mod writers;
