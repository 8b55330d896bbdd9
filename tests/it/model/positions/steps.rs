//! What the users of a topic and its operator do, and the generator of histories. A step that does not apply does nothing.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copy {
    Backup {
        is_named: bool,
    },
    Mirror {
        is_named: bool,
    },
    /// Of the stopped broker's directory.
    Directory,
}

/// How the last backup is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    NewCluster,
    Produce,
    /// After its topics have been deleted.
    IntoSource,
    /// Into the source, from a later backup, up to the time of the last one.
    Until,
    Serve,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// Adds lines to the file, and ships them.
    Ship {
        rotates: bool,
    },
    /// Adds only lines that the shipper drops, and runs it.
    ShipNoise {
        rotates: bool,
    },
    /// Runs the cursor.
    Read,
    /// Runs the pipe and the worker.
    Process,
    AddPartition,
    /// Erases the last lines, at which the positions are.
    Erase,
    Copy(Copy),
    /// Goes on with the last copy. What has happened since is lost.
    GoBack(Restore),
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    has_copy: bool,
    /// Whether lines have been shipped since the last copy, or since the return to it.
    has_shipped: bool,
}

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        Just(Self::default()).boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        use Restore::*;
        let copy = prop_oneof![
            4 => any::<bool>().prop_map(|is_named| Copy::Backup { is_named }),
            2 => any::<bool>().prop_map(|is_named| Copy::Mirror { is_named }),
            1 => Just(Copy::Directory),
        ];
        let restore = select(vec![NewCluster, Produce, IntoSource, Until, Serve]);
        prop_oneof![
            if plan.has_shipped { 8 } else { 24 } => any::<bool>().prop_map(|rotates| Step::Ship { rotates }),
            6 => any::<bool>().prop_map(|rotates| Step::ShipNoise { rotates }),
            8 => Just(Step::Read),
            4 => Just(Step::Process),
            2 => Just(Step::AddPartition),
            4 => Just(Step::Erase),
            if plan.has_copy || !plan.has_shipped { 1 } else { 20 } => copy.prop_map(Step::Copy),
            if plan.has_copy && plan.has_shipped { 12 } else { 1 } => restore.prop_map(Step::GoBack),
        ]
        .boxed()
    }

    fn apply(plan: Self, step: &Step) -> Self {
        match step {
            Step::Ship { .. } => Self { has_shipped: true, ..plan },
            Step::Copy(_) => Self { has_copy: true, has_shipped: false },
            Step::GoBack(_) => Self::default(),
            _ => plan,
        }
    }
}
