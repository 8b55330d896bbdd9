//! Groups as a cluster reports them and as a log directory stores them.

pub mod requests;
pub mod stored;
pub mod stored_shares;
mod stored_streams;
mod streams;
pub mod view;

use anyhow::bail;
use klamm_client::{Cluster, Group};
use klamm_protocol::ErrorCode;
pub use requests::describe;
pub use stored::{report_unread_damage, report_unread_damage_of};
pub use view::MemberView;

pub async fn delete_group(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let Err(error) = Group::new(cluster, name).delete().await else { return Ok(()) };
    match error.code() {
        Some(ErrorCode::NonEmptyGroup) => bail!("group {name} is in use: stop its members first"),
        Some(ErrorCode::GroupIdNotFound) => bail!("group {name} does not exist"),
        _ => Err(error.into()),
    }
}
