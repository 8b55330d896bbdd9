//! The cluster's ACL records and the index built from them. An image shares both with its predecessor until an ACL is
//! added or removed.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klamm_security::authorization::AclIndex;
use klamm_security::authorization::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use klamm_types::Uuid;

#[derive(Default, Debug)]
pub struct Acls {
    records: BTreeMap<Uuid, AccessControlEntryRecord>,
    /// Built on first use.
    index: OnceLock<Arc<AclIndex>>,
}

/// A clone is about to be modified, so it does not copy the index.
impl Clone for Acls {
    fn clone(&self) -> Self {
        Self { records: self.records.clone(), index: OnceLock::new() }
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.records == other.records
    }
}

impl Acls {
    pub fn count(&self) -> usize {
        self.records.len()
    }

    pub fn records(&self) -> &BTreeMap<Uuid, AccessControlEntryRecord> {
        &self.records
    }

    /// ACLs with values from a newer Kafka are skipped, and have no effect on authorization.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, Acl<'_>)> {
        self.records.iter().filter_map(|(id, record)| Some((*id, entry_of(record)?)))
    }

    pub fn index(&self) -> &Arc<AclIndex> {
        self.index.get_or_init(|| Arc::new(AclIndex::new(self.iter().map(|(_, acl)| acl))))
    }

    pub(super) fn insert(&mut self, record: AccessControlEntryRecord) {
        self.index = OnceLock::new();
        self.records.insert(record.id, record);
    }

    pub(super) fn remove(&mut self, id: Uuid) {
        self.index = OnceLock::new();
        self.records.remove(&id);
    }
}

fn entry_of(record: &AccessControlEntryRecord) -> Option<Acl<'_>> {
    Some(Acl {
        resource_type: ResourceType::from_id(record.resource_type)?,
        resource_name: &record.resource_name,
        pattern_type: PatternType::from_id(record.pattern_type)?,
        principal: &record.principal,
        host: &record.host,
        operation: Operation::from_id(record.operation)?,
        permission: Permission::from_id(record.permission_type)?,
    })
}
