//! Groups as a cluster reports them.

pub mod requests;
mod streams;

use anyhow::bail;
use klamm_client::{Cluster, Group};
pub use klamm_directory::groups::view;
use klamm_protocol::ErrorCode;
pub use requests::describe;
pub use view::MemberView;

pub async fn delete_group(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let Err(error) = Group::new(cluster, name).delete().await else { return Ok(()) };
    match error.code() {
        Some(ErrorCode::NonEmptyGroup) => bail!("group {name} is in use: stop its members first"),
        Some(ErrorCode::GroupIdNotFound) => bail!("group {name} does not exist"),
        _ => Err(error.into()),
    }
}
