//! Transactions as commands see them: where one hides records from a reader, or has been abandoned.

pub mod hidden;
