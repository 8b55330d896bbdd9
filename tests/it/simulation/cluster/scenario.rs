//! What a run is made of: its faults, and the effect by which each of them is counted.

use self::Fault::*;
use super::flaw::Flaw;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Stop,
    Pause,
    /// One node loses what it has not synced, while the others are well.
    CutPower,
    CutPowerAmongPaused,
    /// Like `CutPower`, but the node loses all its replicas.
    Wipe,
    CutNetwork,
    MendNetwork,
    FailDisk,
    Snapshot,
    SkewClock,
    Slow,
    Move,
    ElectPreferred,
    DeleteTopic,
    /// One node loses power, even if it has the last safe replica.
    CutAnyPower,
    CutSitePower,
    ReplaceDisk,
    /// A broker stops reporting its log ends until it restarts.
    Mute,
    InterruptElection,
    ElectUncleanly,
}

/// A fault that is listed twice is twice as likely.
const MIXED: &[Fault] = &[
    Kill,
    Kill,
    Kill,
    CutPower,
    CutPower,
    CutPower,
    Wipe,
    Stop,
    Stop,
    Pause,
    Pause,
    CutNetwork,
    CutNetwork,
    CutNetwork,
    MendNetwork,
    MendNetwork,
    MendNetwork,
    FailDisk,
    Snapshot,
    SkewClock,
    Slow,
    Move,
    Move,
    ElectPreferred,
    CutPower,
    Wipe,
];

impl Fault {
    /// Whether it leaves all brokers running and connected.
    pub fn is_mild(self) -> bool {
        matches!(self, Snapshot | SkewClock | Slow | Move | ElectPreferred)
    }

    fn effects(self) -> &'static [&'static str] {
        match self {
            Kill => &["kills"],
            Stop => &["clean stops"],
            Pause => &["events delayed by a pause"],
            CutPower | CutAnyPower => &["losses of unsynced records"],
            CutPowerAmongPaused => &["losses of unsynced records", "events delayed by a pause"],
            Wipe => &["wiped replicas"],
            CutNetwork => &["messages on a cut link"],
            MendNetwork => &["mended networks"],
            FailDisk => &["disk failures"],
            Snapshot => &["snapshots"],
            SkewClock => &["clock jumps"],
            Slow => &["slow messages"],
            Move => &["moves", "cancelled moves", "removed replicas"],
            ElectPreferred => &["preferred elections"],
            DeleteTopic => &["deleted topics"],
            CutSitePower => &[
                "power failures of all nodes",
                "lost reports",
                "late reports",
                "elections of a more complete replica",
            ],
            ReplaceDisk => &["replaced disks"],
            Mute => &["withheld reports", "elections without an answer"],
            InterruptElection => &["failovers during an election"],
            ElectUncleanly => &["requested unclean elections"],
        }
    }
}

#[derive(Clone, Copy)]
pub struct Scenario {
    /// The number of events before the faults end.
    pub steps: u64,
    pub faults: &'static [Fault],
    pub flaw: Option<Flaw>,
    /// Replicas take long to catch up, and a node that has lost records is hit again.
    pub is_pursued: bool,
    pub is_tiered: bool,
    /// The replicas have real logs.
    pub has_files: bool,
    /// The topic has `unclean.leader.election.enable`.
    pub elects_uncleanly: bool,
    /// The topic has `flush.messages=1` and `min.insync.replicas=2`. No acknowledged record may be lost, and no operator helps.
    pub is_durable: bool,
    /// The first node reports no log ends, and registers as Apache Kafka does.
    pub has_kafka_node: bool,
}

pub const PLAIN: Scenario = Scenario {
    steps: 4_000,
    faults: MIXED,
    flaw: None,
    is_pursued: false,
    is_tiered: false,
    has_files: false,
    elects_uncleanly: false,
    is_durable: false,
    has_kafka_node: false,
};
pub const PURSUED: Scenario = Scenario { is_pursued: true, ..PLAIN };
/// Long enough for segments to be uploaded and to expire.
pub const TIERED: Scenario = Scenario { steps: 12_000, is_tiered: true, ..PLAIN };
pub const TIERED_UNCLEAN: Scenario = Scenario { elects_uncleanly: true, ..TIERED };
pub const ON_FILES: Scenario = Scenario {
    has_files: true,
    faults: &[CutAnyPower, CutAnyPower, CutAnyPower, Kill, Stop, Move, ElectPreferred],
    ..PLAIN
};
pub const OUTAGES: Scenario = Scenario {
    steps: 8_000,
    faults: &[
        CutSitePower,
        CutSitePower,
        ReplaceDisk,
        CutAnyPower,
        Mute,
        InterruptElection,
        ElectUncleanly,
        Stop,
        Pause,
        CutNetwork,
        MendNetwork,
        MendNetwork,
        MendNetwork,
        MendNetwork,
        Move,
        ElectPreferred,
        ElectPreferred,
        Snapshot,
    ],
    ..PLAIN
};
pub const OUTAGES_ON_FILES: Scenario = Scenario { has_files: true, ..OUTAGES };
pub const DURABLE: Scenario = Scenario {
    is_durable: true,
    faults: &[
        CutSitePower,
        ReplaceDisk,
        ReplaceDisk,
        InterruptElection,
        Pause,
        ElectPreferred,
        ElectPreferred,
    ],
    ..OUTAGES
};

impl Scenario {
    pub const fn with(self, faults: &'static [Fault]) -> Self {
        Self { faults, ..self }
    }

    /// What must take effect in a run of many seeds.
    pub fn effects(&self) -> Vec<&'static str> {
        let mut effects = vec!["lost messages", "repeated messages"];
        if self.has_files {
            effects.extend(["compactions", "crashes during a compaction"]);
        } else {
            effects.push("corrupt fetches");
        }
        effects.extend(self.faults.iter().flat_map(|fault| fault.effects()));
        if self.is_durable {
            effects.retain(|effect| *effect != "losses of unsynced records");
        }
        if self.is_pursued {
            effects.extend([
                "swaps of leaders",
                "failed starts",
                "leaders killed in pursuit",
                "power failures of a joining replica",
            ]);
        }
        if self.is_tiered {
            effects.extend([
                "requests to an absent store",
                "lost requests to the store",
                "lost responses of the store",
                "late requests to the store",
            ]);
        }
        effects
    }
}
