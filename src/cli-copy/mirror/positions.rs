//! Copies the positions of shippers beside the records of a mirror.

use std::time::Duration;

use klamm_cli_base::output::warn_directly;
use klamm_client::Cluster;
use klamm_client::mirror::{MirrorState, Mirrors};
use klamm_copier::Selection;
use klamm_copier::positions::{Mirror, PositionsError};
use klamm_types::shipping::POSITIONS_TOPIC;

/// After a forced promotion, a shipper sends the lines of about this long again.
const INTERVAL: Duration = Duration::from_millis(200);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// Leaves their topic out of `selection`, unless it is named or is a mirror already. Returns whether they are to be copied
/// by key.
pub(super) async fn take_out_of(selection: &mut Selection, target: &Cluster) -> anyhow::Result<bool> {
    if selection.exclude.iter().any(|name| name == POSITIONS_TOPIC) {
        return Ok(false);
    }
    let described = Mirrors::new(target.clone()).describe(Some(&[POSITIONS_TOPIC])).await?;
    if !selection.asks_for_positions() && !described.iter().any(|it| it.state == MirrorState::Mirror) {
        selection.exclude.push(POSITIONS_TOPIC.to_owned());
    }
    Ok(true)
}

/// Never returns. The copy of the records reports a cluster that is unavailable.
pub(super) async fn follow<T>(mirror: &mut Mirror, cluster: &Cluster) -> T {
    let mut reported = None;
    loop {
        let error = mirror.copy().await.err();
        let is_outage =
            |error: &&PositionsError| matches!(error, PositionsError::Client(it) if it.is_transient());
        if let Some(item) = error.as_ref().filter(|it| !is_outage(it)).map(PositionsError::skipped)
            && reported.replace(item.clone()).as_ref() != Some(&item)
        {
            warn_directly(item);
        }
        match error {
            None => cluster.clock().wait(INTERVAL).await,
            // Brokers log each denial.
            Some(PositionsError::Denied(_)) => std::future::pending().await,
            Some(_) => cluster.clock().wait(INTERVAL_AFTER_FAILURE).await,
        }
    }
}
