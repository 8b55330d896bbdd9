//! The outcomes of transactions. The resolver is in `storage`, because recovery needs it too.

pub use klamm_storage::outcomes::{TransactionOutcome, TransactionOutcomes};
