//! The commands that write and read records: `produce`, `consume`, `tail`, `get`, `pipe`, `work` and `audit`.

pub mod audit;
pub mod consume;
pub mod get;
pub mod pipe;
pub mod produce;
mod retention;
pub mod tail;
pub mod work;
