//! What happens to the log, and which hours are then searched.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

pub const HOURS: i64 = 8;

#[derive(Clone, Debug)]
pub struct Step {
    pub action: Action,
    /// It is done by a program that does not know the indexes, and leaves them as they are.
    pub is_unaware: bool,
    pub searched_hour: i64,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Write(Lines),
    Ship(Lines),
    /// A killed writer leaves its transaction open, until the next such step aborts it.
    Kill(Lines),
    /// A power failure takes the last batches, and other lines get their offsets.
    Truncate {
        batches: usize,
        then: Lines,
    },
    /// The topic goes back to its first backup, and other lines get the later offsets.
    Restore {
        then: Lines,
    },
    /// Apache Kafka serves the directory and gets the lines, if `KLAMM_MODEL_KAFKA_PORT` is set.
    Kafka(Lines),
    Compact,
    Erase {
        hour: i64,
    },
    Trim {
        hour: i64,
    },
    DamageIndexes {
        command: &'static str,
    },
    Repair,
}

#[derive(Clone, Copy, Debug)]
pub struct Lines {
    pub hour: i64,
    pub count: usize,
    /// One line in the middle is from that hour.
    pub stray_hour: Option<i64>,
    pub codec: &'static str,
}

const DAMAGES: &[&str] = &[
    "rm $f",
    "truncate -s -5 $f",
    "printf X | dd of=$f bs=1 seek=44 conv=notrunc status=none",
    "head -c 500 /dev/zero >> $f",
    "cp $(ls d/t-0/*.timerange | tail -n 1) other; mv other $f",
];

fn lines() -> impl Strategy<Value = Lines> {
    (
        0..HOURS,
        select(&[1, 20, 150, 150, 400][..]),
        proptest::option::weighted(0.3, 0..HOURS),
        select(&["none", "none", "zstd"][..]),
    )
        .prop_map(|(hour, count, stray_hour, codec)| Lines { hour, count, stray_hour, codec })
}

#[derive(Clone, Debug)]
pub struct Plan;

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        Just(Self).boxed()
    }

    fn transitions(_: &Self) -> BoxedStrategy<Step> {
        let action = prop_oneof![
            6 => lines().prop_map(Action::Write),
            4 => lines().prop_map(Action::Ship),
            1 => lines().prop_map(Action::Kill),
            4 => (1..12_usize, lines()).prop_map(|(batches, then)| Action::Truncate { batches, then }),
            3 => lines().prop_map(|then| Action::Restore { then }),
            1 => lines().prop_map(Action::Kafka),
            1 => Just(Action::Compact),
            2 => (0..HOURS).prop_map(|hour| Action::Erase { hour }),
            1 => (0..HOURS).prop_map(|hour| Action::Trim { hour }),
            2 => select(DAMAGES).prop_map(|command| Action::DamageIndexes { command }),
            1 => Just(Action::Repair),
        ];
        (action, prop::bool::weighted(0.35), 0..HOURS)
            .prop_map(|(action, is_unaware, searched_hour)| Step { action, is_unaware, searched_hour })
            .boxed()
    }

    fn apply(plan: Self, _: &Step) -> Self {
        plan
    }
}
