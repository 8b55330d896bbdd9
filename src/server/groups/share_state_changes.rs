//! Side effects of share groups: the group coordinator has share coordinators initialize and delete share partition
//! state.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::share::ShareKey;
use klamm_coordinator::{Shard, StateChange, StateTask};
use klamm_protocol::ErrorCode;
use tokio::task::JoinSet;

use crate::coordinators::Slot;
use crate::share::Persister;

/// Requests all changes concurrently, and reports to the shard when all have completed or the deadline has passed.
pub(super) async fn run(slot: Arc<Slot<Shard>>, side_effect: StateTask) {
    let group: Arc<str> = side_effect.group_id.as_str().into();
    let mut report = side_effect.report();
    let mut pending = JoinSet::new();
    for (&(topic_id, partition), &change) in &side_effect.changes {
        let persister = Arc::clone(&slot.services);
        let key = ShareKey { group: Arc::clone(&group), topic_id, partition };
        pending.spawn(async move {
            ((topic_id, partition), make(&persister, &key, side_effect.state_epoch, change).await)
        });
    }
    let mut deadline =
        slot.core.clock.wait_until(Duration::from_millis(side_effect.deadline_ms.unsigned_abs()));
    loop {
        let completed = tokio::select! {
            completed = pending.join_next() => completed,
            () = &mut deadline => None,
        };
        match completed {
            Some(Ok((partition, Ok(())))) => {
                report.failures.remove(&partition);
            }
            Some(Ok((partition, Err((code, stored_epoch))))) => {
                report.failures.insert(partition, code);
                report.fencing_epoch = report.fencing_epoch.max(stored_epoch);
            }
            Some(Err(_)) | None => break,
        }
    }
    pending.shutdown().await;
    slot.hear(report);
}

/// Applies one change. An error comes with the state epoch that fenced it, or 0.
async fn make(
    persister: &Persister,
    key: &ShareKey,
    state_epoch: i32,
    change: StateChange,
) -> Result<(), (ErrorCode, i32)> {
    let made = match change {
        StateChange::Initialize(start_offset) => persister.initialize(key, state_epoch, start_offset).await,
        StateChange::Delete => persister.delete(key).await,
    };
    match made {
        // An earlier group of this name has left state behind.
        Err(code @ ErrorCode::FencedStateEpoch) => {
            Err((code, persister.summary(key).await.map_or(0, |stored| stored.state_epoch)))
        }
        made => made.map_err(|code| (code, 0)),
    }
}
