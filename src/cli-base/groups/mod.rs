//! Groups as a cluster reports them and as a log directory stores them.

pub mod requests;
pub mod stored;
pub mod stored_shares;
mod stored_streams;
mod streams;
pub mod view;

use anyhow::bail;
use klamm_client::{BrokerError, Cluster, Group};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::delete_groups_response::DeleteGroupsResponse;
pub use requests::describe;
pub use stored::{report_unread_damage, report_unread_damage_of};
pub use view::MemberView;

pub async fn delete_group(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let group = Group::new(cluster, name);
    let request = |_| DeleteGroupsRequest { groups_names: vec![name.into()], ..Default::default() };
    let first_code =
        |response: &DeleteGroupsResponse| response.results.first().map_or(0, |result| result.error_code);
    let response = group.call(request, i16::MAX, first_code).await?;
    match ErrorCode::from_wire(first_code(&response)) {
        ErrorCode::None => Ok(()),
        ErrorCode::NonEmptyGroup => bail!("group {name} is in use: stop its members first"),
        ErrorCode::GroupIdNotFound => bail!("group {name} does not exist"),
        code => Err(BrokerError { code, about: format!("group {name}"), message: None }.into()),
    }
}
