//! The access control entries of the cluster: their records, and the index that rights are looked up in. An image
//! shares both with the one before it until an entry comes or goes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klamm_security::rights::AclIndex;
use klamm_security::rights::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use klamm_types::Uuid;

#[derive(Default, Debug)]
pub struct Acls {
    records: BTreeMap<Uuid, AccessControlEntryRecord>,
    /// Made when it is first asked for.
    index: OnceLock<Arc<AclIndex>>,
}

/// To be changed: the index does not come along.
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
    #[must_use]
    pub fn count(&self) -> usize {
        self.records.len()
    }

    /// The records, by the ids of their entries.
    #[must_use]
    pub fn records(&self) -> &BTreeMap<Uuid, AccessControlEntryRecord> {
        &self.records
    }

    /// Every entry with its id. What a later Kafka has other words for decides nothing here, and is passed over.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, Acl<'_>)> {
        self.records.iter().filter_map(|(id, record)| Some((*id, entry_of(record)?)))
    }

    /// The entries as rights are looked up in them.
    #[must_use]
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
