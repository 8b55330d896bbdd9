//! The checks of a plan that are not about single topics: whether the backup is whole, and whether the target will take
//! the groups, ACLs and quotas. They are stored last, but must fail before anything is written.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::groups::requests;
use klamm_client::admin::QuotaEntity;
use klamm_client::denial::not_authorized_message;
use klamm_client::{ClientError, ConnectionError};
use klamm_copier::cluster_target::groups;
use klamm_copier::directory_source::merged_groups;
use klamm_directory::contents::Contents;
use klamm_protocol::ApiKey;
use klamm_security::authorization::Operation;
use klamm_types::Collect as _;

use super::Args;
use super::plan::Plan;

impl Plan {
    pub(super) fn check_defects(&mut self, args: &Args, contents: &Contents) {
        const PARTIAL: &str = "add '--partial' to restore what there is";
        if args.partial {
            return self.defects.extend(contents.defects.iter().chain(&contents.unknown_states).cloned());
        }
        let again = if contents.is_of_broker {
            ""
        } else {
            "run 'klamm backup' again, with '--cut' if it says so, if the source is still there, or "
        };
        for defect in &contents.defects {
            self.rejections.push(format!("{defect}; {again}{PARTIAL}"));
        }
        for state in &contents.unknown_states {
            self.rejections.push(format!("{state}; leave its topic out with '--exclude', or {PARTIAL}"));
        }
    }

    /// A gap is a loss, but needs no `--partial`: the records around it are right, and no run can fill it.
    pub(super) fn note_gaps(&mut self) {
        for step in self.steps.iter().filter(|step| step.action.writes_records()) {
            for gap in &step.stored.gaps {
                let restored_end = usize::try_from(gap.partition).ok().and_then(|at| step.restored_end(at));
                let is_known = restored_end.is_some_and(|end| gap.to <= end.0);
                if !is_known {
                    self.defects.push(gap.to_string());
                }
            }
        }
    }

    /// A topic's retention is suspended while it is written to, or old records could be deleted meanwhile.
    pub(super) async fn check_settings(&mut self) -> anyhow::Result<()> {
        let writes = self.steps.iter().any(|step| step.action.writes_records());
        if writes && self.cluster.lacks(ApiKey::IncrementalAlterConfigs).await? {
            self.rejections.push(
                "the target cannot change a topic's settings (it lacks IncrementalAlterConfigs), which a restore needs; send the \
                 records with 'klamm consume TOPIC -e --json -d BACKUP | klamm produce TOPIC --json -b TARGET'"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The members of a group would begin where their reset policy says, and commit that.
    pub(super) async fn check_groups(&mut self) {
        let steps = self.steps.iter().filter(|step| step.action.writes_records());
        let groups = merged_groups(steps.flat_map(|step| step.stored.groups.clone()));
        if groups.is_empty() {
            return;
        }
        let (listed, errors) = requests::list(&self.cluster).await;
        self.warnings
            .extend(errors.iter().map(|error| format!("groups may have members in the target: {error}")));
        let states: BTreeMap<&str, &str> =
            listed.iter().map(|it| (it.group.as_str(), it.state.as_str())).collect_map();
        let mut empty = Vec::new();
        for group in groups {
            match states.get(group.name.as_str()).copied() {
                None | Some("Dead" | "") => {}
                Some("Empty") => empty.push(group),
                Some(_) => self.rejections.push(format!(
                    "group {} has members in the target, so its offsets cannot be set; stop them, or use '--no-groups'",
                    group.name
                )),
            }
        }
        // Translated offsets are known only after the records are written.
        if self.produce_reason.is_none() {
            self.warnings.extend(groups::differing(&self.cluster, &empty, Ordering::Greater).await);
        }
    }

    pub(super) async fn check_acls(&mut self) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let cause = if self.access.acls.is_empty() {
            return Ok(());
        } else if cluster.lacks(ApiKey::CreateAcls).await? {
            "the target does not take them from a client".to_owned()
        } else if cluster.cluster_operations().await?.denies(Operation::Alter) {
            not_authorized_message(cluster.options(), "alter", "cluster")
        } else {
            return Ok(());
        };
        self.rejections.push(format!("the ACLs cannot be restored: {cause}. '--no-acls' leaves them out"));
        Ok(())
    }

    pub(super) async fn check_quotas(&mut self) {
        let mut errors = BTreeSet::new();
        for quota in &self.access.quotas {
            let values: Vec<_> =
                quota.values.iter().map(|(key, value)| (key.as_str(), Some(*value))).collect();
            let entity = QuotaEntity::new(quota.entity.clone());
            let Err(error) = self.cluster.alter_quotas(&entity, &values, true).await else { continue };
            if let ClientError::Connection(ConnectionError::UnsupportedVersion { .. }) = error {
                self.omissions.push(
                    "the quotas are left out: the target is too old to take them from a client".to_owned(),
                );
                return self.access.quotas.clear();
            }
            errors.insert(error.to_string());
        }
        let rejection =
            |error| format!("a quota cannot be restored: {error}. '--no-acls' leaves out ACLs and quotas");
        self.rejections.extend(errors.into_iter().map(rejection));
    }
}
