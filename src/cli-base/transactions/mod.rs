//! Transactions as commands see them: in the files of a log directory, and where one hides records from a reader.

pub mod hidden;
pub(crate) mod shippers;
pub mod stored;
