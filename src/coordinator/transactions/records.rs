//! The records of `__transaction_state`: a transactional id, and what is known of it, or nothing (a tombstone) where it
//! is forgotten. Keys and values start with their version, two bytes, and are Kafka's to the letter.

use bytes::Bytes;
use klamm_protocol::messages::transaction_log_key::TransactionLogKey;
use klamm_protocol::messages::transaction_log_value::TransactionLogValue;
use klamm_protocol::{DecodeError, EncodeError, Str};
use thiserror::Error;

use super::transaction::{NO_ID, Transaction};
use crate::records::{prefix, read, write};

/// The one version of the key.
const KEY_VERSION: i16 = 0;
/// The newest version of the value: the first with tagged fields.
const FLEXIBLE: i16 = 1;

/// Bytes of `__transaction_state` that are none of its records.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordError {
    /// A record without a key, or with one too short for a version.
    #[error("the key of a record of __transaction_state is truncated")]
    NoKey,
    /// A value too short for its version.
    #[error("the value of a record of __transaction_state is truncated")]
    NoVersion,
    /// A status that no transaction is left in.
    #[error("a record of __transaction_state has the invalid status {0}")]
    Status(i8),
    /// What follows the version is not the message that it announces.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

/// One record of `__transaction_state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionRecord {
    /// What is known of an id; `None` forgets it.
    Transaction {
        transactional_id: Str,
        /// What is known of it.
        transaction: Option<Transaction>,
        /// The version of the value: 0, or 1 with tagged fields.
        version: i16,
    },
    /// Of a later Kafka: a key or value of a version that is not known here.
    Unread { version: i16 },
}

impl TransactionRecord {
    /// A record in the version that `transaction.version` asks for, with what that has room for: whoever writes it knows
    /// no more from then on than whoever reads it.
    #[must_use]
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

    /// Reads what a record of the log says.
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

    /// The key and the value as the log has them.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        // Records of a later Kafka are never written here.
        let Self::Transaction { transactional_id, transaction, version } = self else {
            return Ok((Bytes::new(), None));
        };
        let key = TransactionLogKey { transactional_id: transactional_id.clone() };
        let value =
            transaction.as_ref().map(|transaction| write(*version, &transaction.to_value(), *version));
        Ok((write(KEY_VERSION, &key, KEY_VERSION)?, value.transpose()?))
    }
}
