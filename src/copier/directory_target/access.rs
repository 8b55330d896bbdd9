//! The ACLs and quotas of a backup. They follow the source, unless it has lost them together with all its topics.

use std::collections::BTreeSet;

use klamm_log_reader::backup::Catalog;
use klamm_types::Collect as _;

use super::Store;
use crate::{Description, Notice};

impl Store {
    pub(super) fn follow_access(&mut self, catalog: &mut Catalog, source: &Description) {
        let keeps_lost = !self.settings.prunes;
        if let Some(acls) = &source.acls {
            let mut acls = BTreeSet::from_iter(acls);
            catalog.lost_acls.retain(|acl| keeps_lost && !acls.contains(acl));
            acls.extend(&catalog.lost_acls);
            catalog.acls = acls.into_iter().cloned().collect();
        }
        if let Some(quotas) = &source.quotas {
            let entities = quotas.iter().map(|quota| &quota.entity).collect_set();
            catalog.lost_quotas.retain(|quota| keeps_lost && !entities.contains(&quota.entity));
            catalog.quotas = quotas.iter().chain(&catalog.lost_quotas).cloned().collect();
        }
        let (acls, quotas) = (catalog.lost_acls.len(), catalog.lost_quotas.len());
        if acls + quotas > 0 {
            self.notify_once(Notice::AccessSpared { acls, quotas });
        }
    }
}
