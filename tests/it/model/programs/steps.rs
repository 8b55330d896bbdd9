//! What happens to a program and its pipe, and the generator of histories. A step that does not apply does nothing.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Directory,
    /// A directory that another writer holds.
    HeldDirectory,
    Broker,
    /// With a delivery timeout that an outage can outlast.
    BrokerWithShortTimeout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Plain,
    /// Times from JSON, where a line without a usable one is an error.
    StrictJson,
    Json,
    Pattern,
    /// A pattern, and stack traces belong to the line before them.
    Joined,
}

#[derive(Clone, Copy, Debug)]
pub struct Pipeline {
    pub target: Target,
    pub format: Format,
    pub waits: bool,
    pub compresses: bool,
}

#[derive(Clone, Debug)]
pub enum Step {
    Start(Pipeline),
    Burst(usize),
    /// The program is quiet for so many tenths of a second.
    Pause(u8),
    StackTrace,
    /// A burst with one line from a clock that is this far off.
    WrongClock(&'static str),
    /// The program is quiet until all its lines are accounted for.
    Settle,
    /// Another program fills the disk for a while. Meanwhile, the other writer may exit.
    FullDisk {
        lines: usize,
        hands_over: bool,
    },
    /// The broker is away, until its clients have noticed that, or until they have given up lines.
    Outage {
        signal: &'static str,
        is_long: bool,
    },
    OtherWriterExits {
        is_killed: bool,
    },
    SignalGroup(&'static str),
    SignalKlamm(&'static str),
    Exit,
}

/// The pipeline that is running.
#[derive(Clone, Debug)]
pub struct Plan(Option<Pipeline>);

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        Just(Self(None)).boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        use {Format::*, Target::*};
        let Some(Pipeline { target, .. }) = plan.0 else {
            let target = select(vec![Directory, HeldDirectory, Broker, BrokerWithShortTimeout]);
            let format = select(vec![Plain, StrictJson, Json, Pattern, Joined]);
            let parts = (target, format, prop::bool::weighted(0.25), any::<bool>());
            return parts
                .prop_map(|(target, format, waits, compresses)| {
                    Step::Start(Pipeline { target, format, waits, compresses })
                })
                .boxed();
        };
        let lines = || select(vec![1, 30, 500, 10_000]);
        let signal = || select(vec!["INT", "TERM", "HUP"]);
        let outage = (select(vec!["TERM", "KILL"]), prop::bool::weighted(0.7));
        prop_oneof![
            8 => lines().prop_map(Step::Burst),
            3 => (1..8_u8).prop_map(Step::Pause),
            4 => Just(Step::StackTrace),
            5 => select(vec!["+2 hours", "+70 years", "-3 hours"]).prop_map(Step::WrongClock),
            2 => Just(Step::Settle),
            4 => (lines(), any::<bool>()).prop_map(|(lines, hands_over)| Step::FullDisk { lines, hands_over }),
            match target { BrokerWithShortTimeout => 10, Broker => 4, _ => 1 } =>
                outage.prop_map(|(signal, is_long)| Step::Outage { signal, is_long }),
            if target == HeldDirectory { 5 } else { 1 } => any::<bool>().prop_map(|is_killed| Step::OtherWriterExits { is_killed }),
            4 => signal().prop_map(Step::SignalGroup),
            1 => signal().prop_map(Step::SignalKlamm),
            1 => Just(Step::Exit),
        ]
        .boxed()
    }

    fn apply(plan: Self, step: &Step) -> Self {
        match step {
            Step::Start(pipeline) => Self(plan.0.or(Some(*pipeline))),
            Step::SignalGroup(_) | Step::SignalKlamm(_) | Step::Exit => Self(None),
            _ => plan,
        }
    }
}
