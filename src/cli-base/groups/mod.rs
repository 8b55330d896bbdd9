//! Groups as a cluster reports them.

pub mod requests;
mod streams;

use anyhow::bail;
use klamm_client::{Cluster, Group};
pub use klamm_directory::groups::view;
use klamm_protocol::ErrorCode;
pub use requests::describe;
pub use view::MemberView;

/// The end of a message about the missing group `name`, if that may be a slip for one of the `listed`.
pub fn did_you_mean(name: &str, listed: &[view::GroupListing]) -> String {
    let names = Vec::from_iter(listed.iter().map(|listing| listing.group.clone()));
    crate::topics::did_you_mean(name, &names)
}

pub async fn delete_group(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let Err(error) = Group::new(cluster, name).delete().await else { return Ok(()) };
    match error.code() {
        Some(ErrorCode::NonEmptyGroup) => bail!("group {name} is in use: stop its members first"),
        Some(ErrorCode::GroupIdNotFound) => {
            let (listed, _) = requests::list(cluster).await;
            bail!("group {name} does not exist{}", did_you_mean(name, &listed))
        }
        _ => Err(error.into()),
    }
}
