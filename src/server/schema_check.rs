//! The hook for schema validation of produced records. The node supplies the validator if it runs a schema registry.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The key or value of a produced record.
#[derive(Debug, Clone, Copy)]
pub struct NamedSchema<'a> {
    pub topic: &'a str,
    pub is_key: bool,
    pub bytes: &'a [u8],
    /// The record's header that names a schema.
    pub header: Option<&'a [u8]>,
}

pub trait SchemaValidator: Send + Sync {
    /// Why the record is invalid; `None` if it names a schema of the topic's subject.
    fn objection(&self, named: &NamedSchema<'_>) -> Option<String>;
}

/// The validator reads the schemas topic through the broker, so it is set only after producers can connect.
#[derive(Default)]
pub(crate) struct SchemaCheck {
    pub(crate) known: OnceLock<Arc<dyn SchemaValidator>>,
    is_awaited: AtomicBool,
}

impl SchemaCheck {
    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::Relaxed);
    }

    /// Whether a validator will be set.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }
}
