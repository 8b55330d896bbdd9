//! Who knows the schemas of records. The broker does not: what keeps them beside it does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// A key or a value of a record that is to be written.
#[derive(Debug, Clone, Copy)]
pub struct NamedSchema<'a> {
    pub topic: &'a str,
    pub is_key: bool,
    pub bytes: &'a [u8],
    /// The record's header that names a schema.
    pub header: Option<&'a [u8]>,
}

/// Whoever knows schemas.
pub trait KnowSchemas: Send + Sync {
    /// Why the topic cannot take it; nothing where it names one of the topic's schemas.
    fn objection(&self, named: &NamedSchema<'_>) -> Option<String>;
}

/// Who judges a broker's records. A registry reads its schemas through the broker, and so comes after the first producers.
#[derive(Default)]
pub(crate) struct SchemaCheck {
    pub(crate) known: OnceLock<Arc<dyn KnowSchemas>>,
    is_awaited: AtomicBool,
}

impl SchemaCheck {
    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::Relaxed);
    }

    /// Whether a registry is on its way.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }
}
