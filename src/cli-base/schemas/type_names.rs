//! The names of the types that records have had, for `$type`. They are kept, so that no record allocates one.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_schemas::avro::Document;
use klamm_schemas::avro::decode::outermost_type;
use klamm_schemas::protobuf::record::Message;
use parking_lot::Mutex;

/// Those of one schema.
#[derive(Default)]
pub(super) struct TypeNames(Mutex<BTreeMap<usize, Arc<str>>>);

impl TypeNames {
    pub(super) fn of_message(&self, message: Message<'_>) -> Arc<str> {
        Arc::clone(self.0.lock().entry(message.number()).or_insert_with(|| message.full_name().into()))
    }

    /// A topic with several types has a union, so that gives the name of its branch.
    pub(super) fn of_avro(&self, document: &Document, data: &[u8]) -> Option<Arc<str>> {
        let (branch, schema) = outermost_type(document, data)?;
        Some(Arc::clone(self.0.lock().entry(branch).or_insert_with(|| document.type_name(schema).into())))
    }
}
