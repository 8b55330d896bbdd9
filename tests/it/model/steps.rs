//! What users do, and the generator of histories. A step that does not apply, as when shrinking has removed the `serve` that
//! it stops, does nothing. So no step has a precondition, and any of them can be removed.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use proptest_state_machine::ReferenceStateMachine;

use super::state::Settings;

pub type Name = &'static str;

pub const TOPICS: [Name; 2] = ["a", "b"];
pub const KEYS: [Name; 2] = ["k1", "k2"];
const TRANSACTIONAL_IDS: &[Name] = &["x", "x", "x", "y"];
const SIGNALS: &[Name] = &["INT", "TERM", "KILL", "HUP", "KILL", "QUIT", "USR1"];

/// A topic's key, the broker's key for its default, and the values to try.
pub const SETTINGS: &[(Name, Name, &[Name])] = &[
    ("segment.ms", "log.roll.ms", &["1"]),
    ("retention.ms", "log.retention.ms", &["1d", "1d", "10d", "30d", "-1", "1"]),
    ("cleanup.policy", "log.cleanup.policy", &["compact", "compact", "delete", "compact,delete"]),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", &["0"]),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", &["30d", "1d", "0"]),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms", &["1"]),
    ("retention.bytes", "log.retention.bytes", &["1", "-1"]),
    ("compression.type", "compression.type", &["zstd", "uncompressed"]),
    ("index.interval.bytes", "log.index.interval.bytes", &["1"]),
];

/// How often each row of [`SETTINGS`] is among the settings of a step.
const SETTING_PROBABILITIES: [f64; SETTINGS.len()] = [0.6, 0.35, 0.35, 0.3, 0.1, 0.15, 0.05, 0.1, 0.2];

#[derive(Clone, Debug)]
pub enum Step {
    Produce(Produce),
    /// Of the options, it ignores the form, the transactional ID and the ending.
    Ship {
        options: Produce,
        rotation: Option<Rotation>,
        is_killed: bool,
    },
    /// More input for a `produce` that is still running.
    Feed {
        writer: usize,
        lines: Lines,
    },
    EndWriter {
        writer: usize,
        ending: Ending,
    },
    /// Suspends a writer, or else the broker, while others use the directory.
    Suspend {
        writer: usize,
        signal: Name,
    },
    Terminate {
        id: Name,
    },
    /// In a group, or with a cursor file.
    Consume {
        topic: Name,
        has_cursor: bool,
        count: Option<usize>,
        route: Route,
    },
    ResetGroup {
        topic: Name,
        route: Route,
    },
    CreateTopic {
        topic: Name,
        partitions: usize,
        settings: Settings,
        route: Route,
    },
    AlterTopic {
        topic: Name,
        settings: Settings,
        route: Route,
    },
    AlterDefaults {
        settings: Settings,
        route: Route,
    },
    /// Up to one of the records, or to the end.
    Trim {
        topic: Name,
        partition: usize,
        record: Option<usize>,
        route: Route,
    },
    /// `record` counts from the end of the partition.
    Erase {
        topic: Name,
        partition: usize,
        record: usize,
        by: Selection,
    },
    DeleteTopic {
        topic: Name,
        route: Route,
    },
    Serve {
        settings: Settings,
        has_file: bool,
        syncs: bool,
    },
    StopServing {
        signal: Name,
    },
    /// The broker gets a burst of records for the topic, and then loses its power.
    FailPower {
        topic: Name,
    },
    /// `location` selects the segment or the batch, among those to which the harm can be done.
    Damage {
        topic: Name,
        partition: usize,
        harm: Harm,
        location: usize,
    },
    /// Changes the metadata so often that a command deletes the start of its log.
    FillMetadata,
    /// Runs a command that uses none of the topics, with and without opening their logs.
    CompareWithFullStart,
    PutBack,
    Repair,
    /// Renames the directory. Another one may take its name.
    Move {
        has_successor: bool,
    },
    /// Continues with a copy of the directory.
    Copy {
        command: Name,
    },
}

#[derive(Clone, Debug)]
pub struct Produce {
    pub topic: Name,
    /// `None` for all of them.
    pub partition: Option<usize>,
    pub lines: Lines,
    pub form: Form,
    pub age_days: u32,
    pub compression: Option<Name>,
    pub transactional_id: Option<Name>,
    pub has_commit_every: bool,
    pub route: Route,
    /// `None` leaves it running.
    pub ending: Option<Ending>,
}

/// How the input has its records. All but `Lines` have one partition and one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Lines,
    Csv,
    JsonArray,
    RecordStart,
    File,
}

#[derive(Clone, Copy, Debug)]
pub enum Rotation {
    Rename,
    Compress,
    CopyTruncate,
}

#[derive(Clone, Copy, Debug)]
pub struct Lines {
    pub count: usize,
    pub key: Option<Name>,
    pub is_tombstone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    EndOfInput,
    /// It arrives as soon as the writer has read this many more lines, whether or not they are acknowledged.
    Signal {
        name: Name,
        after_lines: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    Offset,
    Key,
    Value,
}

/// `Broker` means `-b` while `serve` runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Directory,
    Broker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// Changes the byte at this position of a batch, or its last byte.
    ChangeByte {
        is_marker: bool,
        position: usize,
    },
    RemoveSegment {
        with_indexes: bool,
    },
    /// Cuts a segment this many bytes into a batch.
    Truncate {
        into_batch: usize,
    },
    RemoveIndex {
        suffix: Name,
    },
    OverwriteIndex {
        suffix: Name,
    },
}

/// What the generator assumes of the history so far, in order to choose steps that apply.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// A factor for each row of [`KINDS`]. Histories that leave some kinds out reach deeper into the others.
    emphasis: Vec<u32>,
    steps: usize,
    produced: usize,
    writers: usize,
    has_transaction: bool,
    is_serving: bool,
    is_damaged: bool,
}

impl Plan {
    fn is_idle(&self) -> bool {
        self.writers == 0 && !self.is_serving
    }
}

struct Kind {
    /// For `KLAMM_MODEL_STEPS`.
    name: Name,
    weight: fn(&Plan) -> u32,
    steps: fn() -> BoxedStrategy<Step>,
}

fn when(applies: bool, weight: u32) -> u32 {
    if applies { weight } else { 0 }
}

const KINDS: &[Kind] = &[
    Kind { name: "produce", weight: |_| 8, steps: || produce(Just(None), Just(Some(Ending::EndOfInput))) },
    Kind { name: "table", weight: |_| 2, steps: table },
    Kind { name: "ship", weight: |_| 5, steps: ship },
    Kind { name: "transaction", weight: |_| 8, steps: transaction },
    Kind { name: "signal", weight: |_| 2, steps: || produce(Just(None), signal().prop_map(Some)) },
    Kind { name: "writer", weight: |plan| when(plan.writers < 2, 2), steps: start_writer },
    Kind { name: "writer", weight: |plan| when(plan.writers > 0, 10), steps: continue_writer },
    Kind { name: "suspend", weight: |plan| when(!plan.is_idle(), 2), steps: suspend },
    Kind { name: "terminate", weight: |plan| when(plan.has_transaction, 2), steps: terminate },
    Kind { name: "group", weight: |plan| when(plan.produced > 0, 5), steps: group },
    Kind { name: "create", weight: |plan| if plan.steps == 0 { 60 } else { 2 }, steps: create_topic },
    Kind { name: "alter", weight: |plan| when(plan.steps > 0, 3), steps: alter },
    Kind {
        name: "metadata",
        weight: |plan| when(plan.steps > 0, 1),
        steps: || Just(Step::FillMetadata).boxed(),
    },
    Kind { name: "trim", weight: |plan| when(plan.produced > 0, 2), steps: trim },
    Kind {
        name: "erase",
        weight: |plan| when(plan.produced > 0, if plan.is_idle() { 6 } else { 1 }),
        steps: erase,
    },
    Kind { name: "delete", weight: |plan| when(plan.produced > 0, 1), steps: delete_topic },
    Kind {
        name: "serve",
        weight: |plan| when(!plan.is_serving, if plan.steps == 0 { 15 } else { 4 }),
        steps: serve,
    },
    Kind { name: "serve", weight: |plan| when(plan.is_serving, 10), steps: stop_serving },
    Kind {
        name: "power",
        weight: |plan| when(plan.is_serving && plan.writers == 0, 5),
        steps: || topic().prop_map(|topic| Step::FailPower { topic }).boxed(),
    },
    Kind { name: "damage", weight: |plan| when(plan.is_idle() && plan.produced > 1, 7), steps: damage },
    Kind { name: "put-back", weight: |plan| when(plan.is_idle() && plan.is_damaged, 6), steps: put_back },
    Kind {
        name: "repair",
        weight: |plan| when(plan.is_idle(), if plan.is_damaged { 12 } else { 1 }),
        steps: repair,
    },
    Kind {
        name: "move",
        weight: |plan| when(plan.steps > 0, if plan.is_idle() { 1 } else { 2 }),
        steps: rename,
    },
    Kind { name: "copy", weight: |plan| when(plan.is_idle() && plan.steps > 0, 1), steps: copy },
    Kind {
        name: "bystander",
        weight: |plan| when(plan.is_idle() && plan.produced > 0, 3),
        steps: || Just(Step::CompareWithFullStart).boxed(),
    },
];

fn topic() -> impl Strategy<Value = Name> {
    prop_oneof![5 => Just(TOPICS[0]), 1 => Just(TOPICS[1])]
}

fn route() -> impl Strategy<Value = Route> {
    select(&[Route::Directory, Route::Broker][..])
}

fn settings() -> impl Strategy<Value = Settings> {
    let rows = SETTINGS.iter().zip(SETTING_PROBABILITIES);
    let rows = rows
        .map(|((key, _, values), probability)| option::weighted(probability, (Just(*key), select(*values))));
    rows.collect::<Vec<_>>().prop_map(|chosen| chosen.into_iter().flatten().collect())
}

fn lines() -> impl Strategy<Value = Lines> {
    let count = select(&[1, 1, 1, 1, 2, 2, 3, 3, 5, 200][..]);
    (count, option::of(select(&KEYS[..])), prop::bool::weighted(0.1))
        .prop_map(|(count, key, is_tombstone)| Lines { count, key, is_tombstone })
}

fn signal() -> impl Strategy<Value = Ending> {
    (select(SIGNALS), select(&[0, 0, 1, 300][..]))
        .prop_map(|(name, after_lines)| Ending::Signal { name, after_lines })
}

fn ending() -> impl Strategy<Value = Ending> {
    let abort = Ending::Signal { name: "INT", after_lines: 0 };
    prop_oneof![4 => Just(Ending::EndOfInput), 2 => Just(abort), 2 => signal()]
}

fn produce(
    transactional_id: impl Strategy<Value = Option<Name>> + 'static,
    ending: impl Strategy<Value = Option<Ending>> + 'static,
) -> BoxedStrategy<Step> {
    let partition = select(&[Some(0), Some(0), Some(1), None][..]);
    let age_days = select(&[0, 0, 0, 3, 20][..]);
    let compression = option::weighted(0.25, select(&["gzip", "snappy", "lz4", "zstd"][..]));
    let has_commit_every = prop::bool::weighted(0.2);
    (topic(), partition, lines(), age_days, compression, transactional_id, has_commit_every, route(), ending)
        .prop_map(
            |(
                topic,
                partition,
                lines,
                age_days,
                compression,
                transactional_id,
                has_commit_every,
                route,
                ending,
            )| {
                Step::Produce(Produce {
                    topic,
                    partition,
                    lines,
                    form: Form::Lines,
                    age_days,
                    compression,
                    transactional_id,
                    has_commit_every,
                    route,
                    ending,
                })
            },
        )
        .boxed()
}

/// The options of a `produce` of one partition, without tombstones.
fn simple_options() -> impl Strategy<Value = Produce> {
    produce(Just(None), Just(Some(Ending::EndOfInput))).prop_map(|step| {
        let Step::Produce(options) = step else { unreachable!() };
        let lines = Lines { is_tombstone: false, ..options.lines };
        Produce { partition: options.partition.or(Some(0)), lines, has_commit_every: false, ..options }
    })
}

fn table() -> BoxedStrategy<Step> {
    (simple_options(), select(&[Form::Csv, Form::JsonArray, Form::RecordStart][..]))
        .prop_map(|(options, form)| Step::Produce(Produce { form, ..options }))
        .boxed()
}

fn ship() -> BoxedStrategy<Step> {
    let rotation = option::of(select(&[Rotation::Rename, Rotation::Compress, Rotation::CopyTruncate][..]));
    (simple_options(), rotation, prop::bool::weighted(0.35))
        .prop_map(|(options, rotation, is_killed)| Step::Ship { options, rotation, is_killed })
        .boxed()
}

fn transaction() -> BoxedStrategy<Step> {
    produce(select(TRANSACTIONAL_IDS).prop_map(Some), ending().prop_map(Some))
}

fn start_writer() -> BoxedStrategy<Step> {
    produce(option::of(select(TRANSACTIONAL_IDS)), Just(None))
}

fn continue_writer() -> BoxedStrategy<Step> {
    prop_oneof![
        (0..2_usize, lines()).prop_map(|(writer, lines)| Step::Feed { writer, lines }),
        (0..2_usize, ending()).prop_map(|(writer, ending)| Step::EndWriter { writer, ending }),
    ]
    .boxed()
}

fn suspend() -> BoxedStrategy<Step> {
    (0..3_usize, select(&["STOP", "TSTP"][..]))
        .prop_map(|(writer, signal)| Step::Suspend { writer, signal })
        .boxed()
}

fn terminate() -> BoxedStrategy<Step> {
    select(TRANSACTIONAL_IDS).prop_map(|id| Step::Terminate { id }).boxed()
}

fn group() -> BoxedStrategy<Step> {
    prop_oneof![
        5 => (topic(), any::<bool>(), option::of(1..4_usize), route())
            .prop_map(|(topic, has_cursor, count, route)| Step::Consume { topic, has_cursor, count, route }),
        1 => (topic(), route()).prop_map(|(topic, route)| Step::ResetGroup { topic, route }),
    ]
    .boxed()
}

fn create_topic() -> BoxedStrategy<Step> {
    (topic(), select(&[1, 1, 2][..]), settings(), route())
        .prop_map(|(topic, partitions, settings, route)| Step::CreateTopic {
            topic,
            partitions,
            settings,
            route,
        })
        .boxed()
}

fn alter() -> BoxedStrategy<Step> {
    prop_oneof![
        4 => (topic(), settings(), route())
            .prop_map(|(topic, settings, route)| Step::AlterTopic { topic, settings, route }),
        1 => (settings(), route()).prop_map(|(settings, route)| Step::AlterDefaults { settings, route }),
    ]
    .boxed()
}

fn trim() -> BoxedStrategy<Step> {
    (topic(), 0..2_usize, option::weighted(0.8, 0..8_usize), route())
        .prop_map(|(topic, partition, record, route)| Step::Trim { topic, partition, record, route })
        .boxed()
}

fn erase() -> BoxedStrategy<Step> {
    let by = select(&[Selection::Offset, Selection::Key, Selection::Value][..]);
    (topic(), 0..2_usize, 0..6_usize, by)
        .prop_map(|(topic, partition, record, by)| Step::Erase { topic, partition, record, by })
        .boxed()
}

fn delete_topic() -> BoxedStrategy<Step> {
    (topic(), route()).prop_map(|(topic, route)| Step::DeleteTopic { topic, route }).boxed()
}

fn serve() -> BoxedStrategy<Step> {
    (settings(), any::<bool>(), prop::bool::weighted(0.8))
        .prop_map(|(settings, has_file, syncs)| Step::Serve { settings, has_file, syncs })
        .boxed()
}

fn stop_serving() -> BoxedStrategy<Step> {
    select(SIGNALS).prop_map(|signal| Step::StopServing { signal }).boxed()
}

fn damage() -> BoxedStrategy<Step> {
    // The base offset, the length, the magic byte, the checksum, the attributes, the producer ID, and the records.
    let position = select(&[usize::MAX, usize::MAX, 66, 7, 11, 16, 18, 22, 50][..]);
    let suffix = || select(&["index", "timeindex", "txnindex"][..]);
    let harm = prop_oneof![
        5 => (any::<bool>(), position).prop_map(|(is_marker, position)| Harm::ChangeByte { is_marker, position }),
        4 => any::<bool>().prop_map(|with_indexes| Harm::RemoveSegment { with_indexes }),
        2 => select(&[0, 5, 65][..]).prop_map(|into_batch| Harm::Truncate { into_batch }),
        1 => suffix().prop_map(|suffix| Harm::RemoveIndex { suffix }),
        1 => suffix().prop_map(|suffix| Harm::OverwriteIndex { suffix }),
    ];
    (topic(), select(&[0, 0, 1][..]), harm, 0..12_usize)
        .prop_map(|(topic, partition, harm, location)| Step::Damage { topic, partition, harm, location })
        .boxed()
}

fn put_back() -> BoxedStrategy<Step> {
    Just(Step::PutBack).boxed()
}

fn repair() -> BoxedStrategy<Step> {
    Just(Step::Repair).boxed()
}

fn rename() -> BoxedStrategy<Step> {
    any::<bool>().prop_map(|has_successor| Step::Move { has_successor }).boxed()
}

fn copy() -> BoxedStrategy<Step> {
    select(&["cp -a", "cp -r"][..]).prop_map(|command| Step::Copy { command }).boxed()
}

/// The kinds that `KLAMM_MODEL_STEPS` names, each with the factor 1.
fn chosen_kinds() -> Option<Vec<u32>> {
    let chosen = std::env::var("KLAMM_MODEL_STEPS").ok()?;
    let names: Vec<&str> = chosen.split(',').collect();
    for name in &names {
        assert!(
            KINDS.iter().any(|kind| kind.name == *name),
            "KLAMM_MODEL_STEPS: no kind of step is named {name}"
        );
    }
    Some(KINDS.iter().map(|kind| u32::from(names.contains(&kind.name))).collect())
}

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        if let Some(emphasis) = chosen_kinds() {
            return Just(Self { emphasis, ..Self::default() }).boxed();
        }
        let plan = vec(select(&[0, 1, 1, 2][..]), KINDS.len()).prop_map(|factors| {
            // Rows of one name share a factor, so that what is started is also ended.
            let factor =
                |kind: &Kind| factors[KINDS.iter().position(|first| first.name == kind.name).unwrap()];
            Self { emphasis: KINDS.iter().map(factor).collect(), ..Self::default() }
        });
        plan.no_shrink().boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        let weights =
            KINDS.iter().zip(&plan.emphasis).map(|(kind, factor)| ((kind.weight)(plan) * factor, kind));
        // Some records are written whatever the emphasis is.
        let weights = [(1, &KINDS[0])].into_iter().chain(weights).filter(|(weight, _)| *weight > 0);
        Union::new_weighted(weights.map(|(weight, kind)| (weight, (kind.steps)())).collect()).boxed()
    }

    fn apply(mut plan: Self, step: &Step) -> Self {
        plan.steps += 1;
        match step {
            Step::Produce(produce) => {
                plan.produced += 1;
                plan.writers += usize::from(produce.ending.is_none());
                plan.has_transaction |=
                    produce.transactional_id.is_some() && produce.ending != Some(Ending::EndOfInput);
            }
            Step::Ship { .. } => plan.produced += 1,
            Step::EndWriter { .. } => plan.writers = plan.writers.saturating_sub(1),
            Step::Terminate { .. } => plan.has_transaction = false,
            Step::Serve { .. } => plan.is_serving = true,
            Step::StopServing { .. } | Step::FailPower { .. } => plan.is_serving = false,
            Step::Damage { .. } => plan.is_damaged = true,
            Step::PutBack | Step::Repair => plan.is_damaged = false,
            _ => {}
        }
        plan
    }
}
