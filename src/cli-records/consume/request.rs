//! What the flags of `consume` ask for, once they are checked: a group to join, or partitions and offsets to read.

use std::path::Path;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::process::was_stdout_closed;
use klamm_cli_base::render::Filter;
use klamm_client::{ClientConfig, Subscription, TopicPattern};

use super::files::Input;
use super::{Args, CommitWhen};
use crate::member::subscription;
use crate::read::discovery::Requested;
use crate::read::range::Range;
use crate::read::search_flags::SearchFlags;
use crate::read::sink::Sink;
use crate::read::source::Span;
use crate::read::topics;

pub(super) struct Request<'a> {
    pub(super) reading: Reading<'a>,
    pub(super) connection: &'a Connection,
    /// Whether the command ends by itself.
    pub(super) ends: bool,
    pub(super) idle: Option<Duration>,
    search: &'a SearchFlags,
    may_have_several_topics: bool,
}

pub(super) enum Reading<'a> {
    Group(Joined),
    Assigned(Offsets<'a>),
}

/// The group chooses the partitions and their offsets.
pub(super) struct Joined {
    pub(super) id: String,
    pub(super) subscription: Subscription,
    pub(super) commit: CommitWhen,
}

/// The command line chooses them.
pub(super) struct Offsets<'a> {
    pub(super) requested: Requested,
    pub(super) range: Range,
    /// The timestamps that are selected.
    pub(super) window: Option<Filter>,
    pub(super) tail: Option<usize>,
    pub(super) cursor: Option<&'a Path>,
    pub(super) is_reversed: bool,
    /// Whether the partitions are merged by time.
    pub(super) merges: bool,
    /// Whether a flag other than `-e` says where to stop.
    has_end: bool,
}

impl<'a> Request<'a> {
    pub(super) fn check(
        args: &'a Args,
        input: &Input,
        config: &ClientConfig,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        let reading = match args.group.as_ref().or(config.group.id.as_ref()) {
            Some(id) if !chooses_offsets(args, input) => Reading::Group(Joined::check(args, id, config)?),
            _ => Reading::Assigned(Offsets::check(args, config, output)?),
        };
        let (has_end, may_have_several_topics) = match &reading {
            Reading::Group(joined) => (false, args.topics.len() > 1 || joined.subscription.pattern.is_some()),
            Reading::Assigned(offsets) => (offsets.has_end, offsets.requested.may_have_several_topics()),
        };
        let request = Self {
            reading,
            connection: &args.connection,
            ends: args.exit || has_end,
            idle: args.idle,
            search: &args.search,
            may_have_several_topics,
        };
        if request.stores_position() && was_stdout_closed() {
            anyhow::bail!(
                "standard output is closed, so the position would pass records that nobody gets; \
                 to do that on purpose, redirect it to /dev/null"
            );
        }
        Ok(request)
    }

    pub(super) fn stores_position(&self) -> bool {
        match &self.reading {
            Reading::Group(_) => true,
            Reading::Assigned(offsets) => offsets.cursor.is_some(),
        }
    }

    /// How to read records again that this run passes.
    pub(super) fn way_back(&self) -> Option<&'static str> {
        match &self.reading {
            Reading::Group(joined) if joined.commit == CommitWhen::Never => None,
            Reading::Group(_) => Some("move the group back with 'klamm groups reset'"),
            Reading::Assigned(offsets) => offsets.cursor.is_some().then_some("delete the cursor's file"),
        }
    }

    /// Unlike `tail`, `consume` shows times and positions only if a flag asks for them. `spans` give the width of the offsets.
    pub(super) fn set_view(&self, spans: &[Span], sink: &mut Sink, output: &Output) {
        if self.search.asks_for_view() && sink.wants_view(self.may_have_several_topics) {
            sink.renderer.set_view(self.search.view(self.may_have_several_topics, spans, output));
        }
    }
}

/// A `group.id` in the client's properties does not apply to these.
fn chooses_offsets(args: &Args, input: &Input) -> bool {
    input.files.is_some()
        || args.skip_damaged
        || args.cursor.is_some()
        || !args.offset.is_empty()
        || args.partitions.is_some()
        || args.tail.is_some()
        || args.times.is_given()
        || args.search.reverse
        || args.search.has_context()
}

impl Joined {
    fn check(args: &Args, id: &str, config: &ClientConfig) -> anyhow::Result<Self> {
        if let Some(topic) = args.topics.iter().find(|it| it.contains(':') && !TopicPattern::is_pattern(it)) {
            return Err(usage(format!(
                "{topic}: a group reads whole topics; '--cursor FILE' resumes single partitions"
            )));
        }
        let usual_commit = if config.group.commits { CommitWhen::After } else { CommitWhen::Never };
        Ok(Self {
            id: id.to_owned(),
            subscription: subscription(&args.topics, config.group.excludes_internal)?,
            commit: args.commit.unwrap_or(usual_commit),
        })
    }
}

impl<'a> Offsets<'a> {
    fn check(args: &'a Args, config: &ClientConfig, output: &mut Output) -> anyhow::Result<Self> {
        for name in &config.group_only_properties {
            output.warn(format_args!("{name} has no effect without '-g GROUP'"));
        }
        let now_ms = config.client.clock.now_ms();
        let (requested, offset) = topics::parse_with_position(&args.topics, args.partitions.as_deref())?;
        let times = args.times.parse(output)?;
        let range = match offset.as_ref().map_or(&*args.offset, std::slice::from_ref) {
            [] => Range::beginning_at(times.start()),
            [format] if format == "json" => {
                return Err(usage("'-o' is the offset here; '--json' prints JSON"));
            }
            given => {
                Range::parse_all(given, now_ms).map_err(|error| usage(format!("'--offset': {error}")))?
            }
        };
        if !args.offset.is_empty() && range.time().is_some_and(|start_ms| start_ms > now_ms) {
            output
                .warn("'--offset' starts in the future; 'yesterday 23:30' selects a time of the day before");
        }
        let cursor = args.cursor.as_deref();
        if cursor.is_some() && range.end.is_some() {
            return Err(usage(
                "with '--cursor', '--offset' can only say where to start; '-e' and '-c N' end a run",
            ));
        }
        // A cursor would move past the records that a filter drops.
        let window =
            if cursor.is_some() { None } else { range.window().map(Filter::Timestamp).or(times.filter()) };
        Ok(Self {
            requested,
            range,
            window,
            tail: args.tail,
            cursor,
            is_reversed: args.search.reverse,
            merges: (args.format.prints_json() || times.since_ms.is_some()) && cursor.is_none(),
            has_end: args.search.reverse || range.end.is_some() || times.until_ms.is_some(),
        })
    }
}
