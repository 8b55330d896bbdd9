//! The commands that write and read records: `produce`, `consume`, `pipe`, `work` and `audit`.

pub mod audit;
pub mod consume;
pub mod pipe;
pub mod produce;
pub mod work;
