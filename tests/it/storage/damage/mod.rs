//! Damaged log directories and operators' mistakes, under every command that reads or writes a directory.
//!
//! The rule: a command gives the complete and correct result, or says on stderr what is missing. Damage in what it was
//! asked to read is a non-zero exit; what a crash explains is at least a warning. A writer acknowledges no record that a
//! reader cannot reach, and a refusal changes no byte.

mod cases;
mod commands;
mod faults;
mod first_segments;
mod fixture;
mod following;
mod looks;
mod losses;
mod markers;
mod matrix;
mod metadata_end;
