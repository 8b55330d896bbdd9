//! The enumerations in klamm's own messages for mirror and restore (`messages/mirror.txt`), and the tagged field that marks
//! the group offsets which a mirror has written.

use bytes::Bytes;

use crate::UnknownTags;

/// The table of messages that Kafka does not have.
pub const FAMILY: &str = "mirror";

/// Far above Kafka's own tags, which count from 0.
const MARK_TAG: u32 = 32_000;

/// The tagged fields of an offset: an empty one if a mirror has written it. In an OffsetFetch request, it asks for the marks;
/// in a Fetch request, it identifies the copier.
pub fn mark(is_mirrored: bool) -> UnknownTags {
    let mut tags = UnknownTags::default();
    if is_mirrored {
        tags.push(MARK_TAG, Bytes::new());
    }
    tags
}

pub fn is_marked(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == MARK_TAG)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(i8)]
pub enum MirrorState {
    /// The topic has never been a copy.
    #[default]
    Ordinary = 0,
    /// It takes only verbatim writes, from a mirror.
    Mirror = 1,
    /// It takes only verbatim writes, from a restore. Retention and compaction are suspended.
    Restore = 2,
    /// A promotion has begun, and it takes no writes.
    Stopping = 3,
    /// It was a copy, and is an ordinary topic now.
    Promoted = 4,
}

impl MirrorState {
    pub fn from_id(id: i8) -> Option<Self> {
        [Self::Ordinary, Self::Mirror, Self::Restore, Self::Stopping, Self::Promoted]
            .into_iter()
            .find(|state| *state as i8 == id)
    }

    /// Whether the topic takes verbatim writes.
    pub fn is_copying(self) -> bool {
        matches!(self, Self::Mirror | Self::Restore)
    }

    /// Whether the topic refuses producers.
    pub fn is_read_only(self) -> bool {
        self.is_copying() || self == Self::Stopping
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Ordinary => "ordinary",
            Self::Mirror => "mirror",
            Self::Restore => "restore",
            Self::Stopping => "stopping",
            Self::Promoted => "promoted",
        }
    }

    /// What a read-only topic is, and how to make it writable.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Restore => "is being restored; it is writable when 'klamm restore' has finished",
            Self::Stopping => {
                "is being promoted; if that was interrupted, run 'klamm mirror promote TOPIC -b HOST:PORT' or 'klamm restore' again"
            }
            _ => {
                "is a read-only mirror; write to its source, or run 'klamm mirror promote TOPIC -b HOST:PORT'"
            }
        }
    }
}

/// What an AlterMirrorTopic request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum MirrorAction {
    /// Creates the topic in `State`, or adds partitions up to `NumPartitions` to the same copy.
    Create = 0,
    /// Puts an existing topic into `State`.
    Demote = 1,
    /// Raises leader epochs to at least `MirroredEpoch`, and the next producer ID above `HighestProducerId`.
    Raise = 2,
    /// Truncates all replicas at `Offset`.
    Cut = 3,
    /// Begins a promotion.
    Stop = 4,
    /// Ends a promotion, with what the leaders reported for every partition.
    Promote = 5,
}

impl MirrorAction {
    pub fn from_id(id: i8) -> Option<Self> {
        [Self::Create, Self::Demote, Self::Raise, Self::Cut, Self::Stop, Self::Promote]
            .into_iter()
            .find(|action| *action as i8 == id)
    }
}
