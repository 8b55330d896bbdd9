//! Says what to run next after `verify` has found damage in the directories of a stopped node.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_log_reader::State;
use klamm_log_reader::verify::Severity;
use klamm_storage::backup::{Marker, Stage};
use klamm_storage::rescue;
use klamm_types::suggest;

use super::{Checked, Pass};

/// One message for each node with damage.
pub(super) fn messages(checked: &[Checked], pass: &Pass) -> Vec<String> {
    let mut nodes: BTreeMap<Option<&Path>, Vec<&Checked>> = BTreeMap::new();
    for one in checked.iter().filter(|one| one.is_whole && one.state != State::Running) {
        let location = pass.location(&one.target);
        let is_backup = || {
            Marker::read(&*location.disk(), &one.target)
                .is_ok_and(|it| it.is_some_and(|it| it.stage == Stage::Backup))
        };
        if !location.is_bucket() && !is_backup() {
            nodes.entry(pass.metadata_dirs.get(&one.target).map(AsRef::as_ref)).or_default().push(one);
        }
    }
    nodes
        .values()
        .filter(|node| node.iter().any(|one| one.damage > 0))
        .map(|node| message(node, pass))
        .collect()
}

fn message(node: &[&Checked], pass: &Pass) -> String {
    let dirs: Vec<_> = node.iter().map(|one| super::report::near(&one.target)).collect();
    let mut damage = node.iter().flat_map(|one| &one.findings).filter(|it| it.severity == Severity::Damage);
    let step = if !pass.is_for_repair && damage.any(|finding| finding.remedy.is_repairable()) {
        let repair = suggest!("verify --repair").with_arguments(dirs.iter().map(|dir| dir.display()));
        format!("{} keeps every intact batch, and saves what it removes", repair.without_target())
    } else {
        rescue::after_damage(&dirs)
    };
    if pass.known(&node[0].target).is_some_and(|known| known.brokers.len() > 1) {
        format!(
            "this node can fetch its replicas from other brokers again (see docs/copies/repairing.md); otherwise {step}"
        )
    } else {
        format!("unless a backup has the damaged files, {step}")
    }
}
