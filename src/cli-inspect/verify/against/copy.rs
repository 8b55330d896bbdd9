//! Finds out which side a topic was copied from, so that the sides can be given in either order.

use std::collections::BTreeMap;

use klamm_client::mirror::{MirrorState, Mirrors};
use klamm_client::optional;
use klamm_storage::backup::Marker;
use klamm_types::{Collect as _, TopicName};

use crate::verify::against::side::{Side, Store, Topic};

/// What each side says that it has copied from the other.
pub(super) struct Copies {
    /// A directory that is a backup of the other side.
    pub(super) backup: Option<usize>,
    /// A directory that is a backup of any cluster, if the other side is a cluster.
    any_backup: Option<usize>,
    /// The topics of a cluster that were mirrored or restored from the other side.
    topics: [BTreeMap<String, MirrorState>; 2],
}

impl Copies {
    pub(super) async fn find(sides: &[Side; 2]) -> anyhow::Result<Self> {
        let ids = [cluster_id(&sides[0])?, cluster_id(&sides[1])?];
        let mut copies = Self { backup: None, any_backup: None, topics: Default::default() };
        for (at, side) in sides.iter().enumerate() {
            let is_other = |id: &String| ids[1 - at].as_ref() == Some(id);
            match (&side.store, &sides[1 - at].store) {
                (Store::Directory(_), Store::Cluster(_)) if ids[at].is_some() => {
                    copies.any_backup = Some(at);
                    copies.backup = ids[at].as_ref().is_some_and(is_other).then_some(at);
                }
                (Store::Directory(_), _) => {}
                (Store::Cluster(cluster), _) => {
                    // Apache Kafka has no copies, and a user may lack the right to describe them.
                    let all =
                        optional(Mirrors::new(cluster.clone()).describe(None).await)?.unwrap_or_default();
                    let of_other = all.into_iter().filter(|topic| is_other(&topic.source.cluster_id));
                    copies.topics[at] = of_other.map(|topic| (topic.name, topic.state)).collect_map();
                }
            }
        }
        Ok(copies)
    }

    /// The side that has the copy of a topic. `None` if neither says so, or if both were promoted.
    pub(super) fn of_topic(&self, names: &[TopicName; 2]) -> Option<usize> {
        match [0, 1].map(|side| self.topics[side].get(names[side].as_str())) {
            [Some(_), None] => Some(0),
            [None, Some(_)] => Some(1),
            [None, None] => self.backup,
            both => both.iter().position(|state| state.is_some_and(|state| state.is_copying())),
        }
    }

    /// Whether a backup's topic was restored by producing its records. Every other copy has its ID, or names its source.
    pub(super) fn is_produced(&self, names: &[TopicName; 2], topics: [&Topic; 2]) -> bool {
        let Some(backup) = self.any_backup else { return false };
        let cluster = 1 - backup;
        let is_original = self.backup.is_some() && names[0] == names[1];
        !is_original
            && !self.topics[cluster].contains_key(names[cluster].as_str())
            && topics[backup].stored_id != topics[cluster].id
    }

    /// Whether the side is a cluster into which the other side was restored by producing.
    pub(super) fn is_restored_into(&self, side: usize, topics: &[BTreeMap<TopicName, Topic>; 2]) -> bool {
        let is_produced = |(name, one): (&TopicName, &Topic)| {
            topics[1]
                .get(name)
                .is_some_and(|other| self.is_produced(&[name.clone(), name.clone()], [one, other]))
        };
        self.any_backup == Some(1 - side) && topics[0].iter().any(is_produced)
    }

    /// Whether the side is a cluster that topics were copied into, and so may have topics of its own. A source is not, even if
    /// its backup was restored into it or it was a mirror before a fail-back.
    pub(super) fn is_target(&self, side: usize) -> bool {
        let own = &self.topics[side];
        let other = &self.topics[1 - side];
        self.backup.is_none()
            && (own.values().any(|state| state.is_copying()) || (!own.is_empty() && other.is_empty()))
    }
}

/// The id of a cluster, or of the cluster that a backup was made from.
fn cluster_id(side: &Side) -> anyhow::Result<Option<String>> {
    Ok(match &side.store {
        Store::Cluster(cluster) => cluster.latest().cluster_id.as_ref().map(ToString::to_string),
        Store::Directory(directory) => Marker::read(&*directory.location().disk(), directory.path())?
            .map(|marker| marker.source_cluster_id),
    })
}
