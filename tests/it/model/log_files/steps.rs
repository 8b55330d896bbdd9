//! The habits of programs that write log files, and the generator of histories.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

/// How a program names its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Numbers,
    /// From the second number on, with gzip, which keeps the time.
    NumbersCompressed,
    /// As Docker does it, which loses the time.
    NumbersStreamed,
    /// As the kubelet does it: dates, and a temporary file.
    DatesStreamed,
    CopyTruncate,
    /// As logrotate does it: the compressed file gets the time of the log, which is earlier than that of the copy.
    CopyTruncateCompressed,
    /// Each file is filled with zeros first, and sometimes cut to size in the end.
    Preallocated,
    /// A file for each job, which a pattern matches.
    Jobs,
    /// A link to the day's file.
    Link,
    /// A link to the directory of the current release.
    Release,
    /// Names that the shipper does not know: `app-1.log`, `@1.s`, `DATE-app.log`.
    Log4j,
    Svlogd,
    DateFirst,
    /// The file has the name of a rotated one of another program's file.
    SecondProgram,
    /// The log gets a temporary name, is compressed under a rotated one, and is deleted.
    Logback,
    /// The same, with a pattern that also matches the temporary name.
    LogbackMatched,
    /// The same, with compressed files whose names the shipper does not know.
    LogbackUnknown,
    /// The log is compressed under its own name, and is then replaced.
    CompressedInPlace,
}

/// What happens during a compression beside the original.
#[derive(Clone, Copy, Debug, Default)]
pub struct Compression {
    /// The shipper runs after each step whose bit is set.
    pub looks: u8,
    /// The program is killed after so many steps of writing the compressed file.
    pub killed_after: Option<usize>,
}

/// What a program writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voice {
    Unique,
    /// Each file begins with the same so many lines.
    Banner(usize),
    /// Line N of each file is the same.
    Repeating,
}

/// What every run of the shipper is given.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flags {
    pub filters: bool,
    pub begins_at_end: bool,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// Only as the first step.
    Program(Scheme, Voice, Flags),
    /// With `is_cut`, the last line lacks its end until the next write.
    Write {
        lines: usize,
        is_cut: bool,
    },
    /// Also deletes the oldest files beyond three, if they have been shipped.
    Rotate {
        cuts_to_size: bool,
        compression: Compression,
    },
    Ship,
    NewHost,
    /// From here on, the shipper has a name.
    NameShipper,
    CopyVolume {
        keeps_times: bool,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    is_started: bool,
    has_written: bool,
}

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        Just(Self::default()).boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        use Scheme::*;
        if !plan.is_started {
            let schemes = vec![
                Numbers,
                NumbersCompressed,
                NumbersStreamed,
                DatesStreamed,
                CopyTruncate,
                CopyTruncateCompressed,
                Preallocated,
                Jobs,
                Link,
                Release,
                Log4j,
                Svlogd,
                DateFirst,
                SecondProgram,
                Logback,
                LogbackMatched,
                LogbackUnknown,
                CompressedInPlace,
            ];
            let voices = vec![Voice::Unique, Voice::Banner(1), Voice::Banner(100), Voice::Repeating];
            let flags = (prop::bool::weighted(0.4), prop::bool::weighted(0.25))
                .prop_map(|(filters, begins_at_end)| Flags { filters, begins_at_end });
            return (select(schemes), select(voices), flags)
                .prop_map(|(scheme, voice, flags)| Step::Program(scheme, voice, flags))
                .boxed();
        }
        let write = (select(&[1, 1, 3, 100][..]), prop::bool::weighted(0.25));
        let looks = prop_oneof![Just(0), Just(u8::MAX), any::<u8>()];
        let rotate = (any::<bool>(), looks, prop::option::weighted(0.25, 0..=4_usize)).prop_map(
            |(cuts_to_size, looks, killed_after)| Step::Rotate {
                cuts_to_size,
                compression: Compression { looks, killed_after },
            },
        );
        prop_oneof![
            if plan.has_written { 4 } else { 30 } => write.prop_map(|(lines, is_cut)| Step::Write { lines, is_cut }),
            if plan.has_written { 14 } else { 1 } => rotate,
            10 => Just(Step::Ship),
            1 => Just(Step::NewHost),
            1 => Just(Step::NameShipper),
            1 => any::<bool>().prop_map(|keeps_times| Step::CopyVolume { keeps_times }),
        ]
        .boxed()
    }

    fn apply(plan: Self, step: &Step) -> Self {
        let has_written =
            matches!(step, Step::Write { .. }) || (plan.has_written && !matches!(step, Step::Rotate { .. }));
        Self { is_started: true, has_written }
    }
}
