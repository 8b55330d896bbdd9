//! Finds out which side was copied from the other, so that they can be given in either order.

use klamm_client::mirror::{MirrorTopic, Mirrors};
use klamm_storage::RealDisk;
use klamm_storage::backup::Marker;

use crate::verify::against::side::{Side, Store};

/// The index of the copy. `None` if neither side says so, or if each has copies of the other's topics.
pub(super) async fn find(sides: &[Side; 2]) -> anyhow::Result<Option<usize>> {
    let ids = [cluster_id(&sides[0])?, cluster_id(&sides[1])?];
    let mut claims = [false; 2];
    for (at, side) in sides.iter().enumerate() {
        let is_other = |id: &String| ids[1 - at].as_ref() == Some(id);
        claims[at] = match (&side.store, &sides[1 - at].store) {
            (Store::Directory(_), Store::Cluster(_)) if ids[at].as_ref().is_some_and(is_other) => {
                return Ok(Some(at));
            }
            (Store::Directory(_), _) => false,
            (Store::Cluster(cluster), _) => {
                // Apache Kafka has no copies, and a user may lack the right to describe them.
                let copies = Mirrors::new(cluster.clone()).describe(None).await.unwrap_or_default();
                copies.iter().any(|topic: &MirrorTopic| is_other(&topic.source.cluster_id))
            }
        };
    }
    Ok(claims.iter().position(|claims| *claims).filter(|_| claims != [true; 2]))
}

/// The id of a cluster, or of the cluster that a backup was made from.
fn cluster_id(side: &Side) -> anyhow::Result<Option<String>> {
    Ok(match &side.store {
        Store::Cluster(cluster) => cluster.latest().cluster_id.as_ref().map(ToString::to_string),
        Store::Directory(directory) => {
            Marker::read(&*RealDisk::new(), directory.path())?.map(|marker| marker.source_cluster_id)
        }
    })
}
