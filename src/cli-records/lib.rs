//! The commands that write and read records: `produce`, `consume`, `tail`, `get`, `count`, `pipe`,
//! `work`, `audit` and `erase`.

pub mod audit;
mod audit_tally;
pub mod consume;
pub mod count;
pub mod erase;
pub mod get;
mod member;
pub mod pipe;
pub mod produce;
mod program;
mod read;
mod retention;
mod ship;
pub mod tail;
pub mod work;
mod write;
