//! Control records. The key identifies the type, and applications never see them.
//!
//! The key is: version i16, type i16. The value of a transaction marker is: version i16, coordinator epoch i32. The
//! values of KRaft control records are protocol messages, and are opaque here.

use bytes::Bytes;

/// The version of every control key written so far.
pub const CONTROL_KEY_VERSION: i16 = 0;

const END_MARKER_VERSION: i16 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ControlType {
    /// The producer's transaction was aborted.
    Abort,
    /// The producer's transaction was committed.
    Commit,
    /// A new quorum leader was elected.
    LeaderChange,
    /// First record of a metadata snapshot.
    SnapshotHeader,
    /// Last record of a metadata snapshot.
    SnapshotFooter,
    /// The `kraft.version` of the quorum.
    KRaftVersion,
    /// The set of voters.
    KRaftVoters,
    /// A type from a later Kafka version, which is skipped.
    Unknown(i16),
}

impl ControlType {
    pub fn id(self) -> i16 {
        match self {
            Self::Abort => 0,
            Self::Commit => 1,
            Self::LeaderChange => 2,
            Self::SnapshotHeader => 3,
            Self::SnapshotFooter => 4,
            Self::KRaftVersion => 5,
            Self::KRaftVoters => 6,
            Self::Unknown(id) => id,
        }
    }

    pub fn from_id(id: i16) -> Self {
        match id {
            0 => Self::Abort,
            1 => Self::Commit,
            2 => Self::LeaderChange,
            3 => Self::SnapshotHeader,
            4 => Self::SnapshotFooter,
            5 => Self::KRaftVersion,
            6 => Self::KRaftVoters,
            id => Self::Unknown(id),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControlKey {
    /// Always 0 so far. Later versions only append fields.
    pub version: i16,
    pub kind: ControlType,
}

impl ControlKey {
    pub fn new(kind: ControlType) -> Self {
        Self { version: CONTROL_KEY_VERSION, kind }
    }

    /// Returns `None` for fewer than four bytes or a negative version.
    pub fn parse(key: &[u8]) -> Option<Self> {
        let [v0, v1, t0, t1] = *key.first_chunk::<4>()?;
        let version = i16::from_be_bytes([v0, v1]);
        (version >= 0).then(|| Self { version, kind: ControlType::from_id(i16::from_be_bytes([t0, t1])) })
    }

    pub fn to_bytes(self) -> [u8; 4] {
        let [v0, v1] = self.version.to_be_bytes();
        let [t0, t1] = self.kind.id().to_be_bytes();
        [v0, v1, t0, t1]
    }
}

/// The value of an abort or commit marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    /// Fences older transaction coordinators.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// Returns `None` for fewer than six bytes or a negative version.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let [v0, v1, epoch @ ..] = *value.first_chunk::<6>()?;
        (i16::from_be_bytes([v0, v1]) >= 0).then(|| Self { coordinator_epoch: i32::from_be_bytes(epoch) })
    }

    pub fn to_bytes(self) -> Bytes {
        let mut out = Vec::with_capacity(6);
        out.extend(END_MARKER_VERSION.to_be_bytes());
        out.extend(self.coordinator_epoch.to_be_bytes());
        out.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_markers_round_trip() {
        for id in -1..9 {
            let key = ControlKey::new(ControlType::from_id(id));
            assert_eq!(key.kind.id(), id);
            assert_eq!(ControlKey::parse(&key.to_bytes()), Some(key));
        }
        let marker = EndMarker { coordinator_epoch: 77 };
        assert_eq!(EndMarker::parse(&marker.to_bytes()), Some(marker));
        assert_eq!(EndMarker::parse(&[0; 5]), None);
        assert_eq!(ControlKey::parse(&[0xff, 0xff, 0, 0]), None);
        assert_eq!(ControlKey::parse(&[0; 3]), None);
    }
}
