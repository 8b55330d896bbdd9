//! The records of `__transaction_state`, byte-compatible with Kafka's: a transactional id and its state, or a
//! tombstone. Keys and values start with a two-byte version.

use bytes::Bytes;
use klamm_protocol::messages::transaction_log_key::TransactionLogKey;
use klamm_protocol::messages::transaction_log_value::TransactionLogValue;
use klamm_protocol::{DecodeError, EncodeError, Str};
use thiserror::Error;

use super::transaction::{NO_ID, Transaction};
use crate::records::{prefix, read, write};

const KEY_VERSION: i16 = 0;
/// The newest value version, and the first with tagged fields.
const FLEXIBLE: i16 = 1;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("the key of a record of __transaction_state is truncated")]
    NoKey,
    #[error("the value of a record of __transaction_state is truncated")]
    NoVersion,
    #[error("a record of __transaction_state has the invalid status {0}")]
    Status(i8),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

/// One record of `__transaction_state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionRecord {
    /// `None` is a tombstone.
    Transaction {
        transactional_id: Str,
        transaction: Option<Transaction>,
        /// The version of the value: 0, or 1 with tagged fields.
        version: i16,
    },
    /// A key or value version from a newer Kafka.
    Unread { version: i16 },
}

impl TransactionRecord {
    /// Creates a record in the version that `transaction.version` selects. Fields that this version cannot store are
    /// cleared, so that the state in memory equals the state after a reload.
    pub fn new(transactional_id: Str, transaction: Option<Transaction>, transaction_version: i16) -> Self {
        let version = transaction_version.clamp(0, FLEXIBLE);
        let transaction = match transaction {
            Some(transaction) if version < FLEXIBLE => Some(Transaction {
                previous_producer_id: NO_ID,
                next_producer_id: NO_ID,
                client_version: 0,
                ..transaction
            }),
            transaction => transaction,
        };
        Self::Transaction { transactional_id, transaction, version }
    }

    pub fn decode(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<Self, RecordError> {
        let key = key.ok_or(RecordError::NoKey)?;
        let key_version = prefix(key).ok_or(RecordError::NoKey)?;
        if key_version != KEY_VERSION {
            return Ok(Self::Unread { version: key_version });
        }
        let transactional_id = read::<TransactionLogKey>(key, KEY_VERSION)?.transactional_id.detached();
        let Some(value) = value else {
            return Ok(Self::Transaction { transactional_id, transaction: None, version: 0 });
        };
        let version = prefix(value).ok_or(RecordError::NoVersion)?;
        if !(0..=FLEXIBLE).contains(&version) {
            return Ok(Self::Unread { version });
        }
        let value: TransactionLogValue = read(value, version)?;
        let transaction =
            Transaction::from_value(&value).ok_or(RecordError::Status(value.transaction_status))?;
        Ok(Self::Transaction { transactional_id, transaction: Some(transaction), version })
    }

    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        // Never written by klamm.
        let Self::Transaction { transactional_id, transaction, version } = self else {
            return Ok((Bytes::new(), None));
        };
        let key = TransactionLogKey { transactional_id: transactional_id.clone() };
        let value =
            transaction.as_ref().map(|transaction| write(*version, &transaction.to_value(), *version));
        Ok((write(KEY_VERSION, &key, KEY_VERSION)?, value.transpose()?))
    }
}
