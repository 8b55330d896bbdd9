//! The flags that only `consume` and `tail` share: context, the order, and the view for people.

use clap::ColorChoice;
use klamm_cli_base::exit::usage;
use klamm_cli_base::format::highlight::Highlighter;
use klamm_cli_base::output::{Output, note_directly};
use klamm_cli_base::render::{CONTEXT_MARGIN, LongValues, PatternFlags, View, has_colors};

use super::context::Context;
use super::flags::{FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup};
use super::sink::Sink;
use super::source::Span;

/// The flags that a stored position or an audit cannot be combined with.
pub(crate) const UNRESUMABLE: [&str; 4] = ["context", "before_context", "after_context", "reverse"];

#[derive(Debug, clap::Args)]
pub(crate) struct SearchFlags {
    #[command(flatten, next_help_heading = SELECTION_HEADING)]
    pub(crate) patterns: PatternFlags,

    /// Also print N records around each match (-B, -A). They are from the same partition, and within the selected times and
    /// offsets. A terminal shows > before a match and -- between groups, and --json has the fields match and group_start
    #[arg(long, value_name = "N", overrides_with = "context", help_heading = SELECTION_HEADING)]
    context: Option<u32>,

    /// Also print the N records before each match in its partition
    #[arg(short = 'B', long, value_name = "N", overrides_with = "before_context", hide_short_help = true, help_heading = SELECTION_HEADING)]
    before_context: Option<u32>,

    /// Also print the N records after each match in its partition
    #[arg(short = 'A', long, value_name = "N", overrides_with = "after_context", hide_short_help = true, help_heading = SELECTION_HEADING)]
    after_context: Option<u32>,

    /// Print the newest records first, and exit. Each partition is read backward, only as far as it is printed, and partitions are
    /// merged by timestamp
    #[arg(short, long, overrides_with = "reverse", help_heading = SELECTION_HEADING)]
    pub(crate) reverse: bool,

    /// Cut each record to one line of the terminal
    #[arg(long, help_heading = OUTPUT_HEADING)]
    cut: bool,

    /// Indent JSON values, with one field on each line. The lines of a log stay JSON. On a terminal, each header gets a line too
    #[arg(long, alias = "pretty", conflicts_with = "cut", help_heading = OUTPUT_HEADING)]
    indent: bool,

    /// When to use colors. auto respects NO_COLOR, and always also gives a pipe the format for terminals, without headers
    /// [default: auto, or always if WHEN is omitted]
    #[arg(long, alias = "colour", value_name = "WHEN", help_heading = OUTPUT_HEADING)]
    pub(crate) color: Option<ColorChoice>,

    /// Show a program's own colors on a terminal. All other control sequences in its lines stay escaped
    #[arg(long, help_heading = OUTPUT_HEADING)]
    ansi: bool,
}

/// Whether the command line has `-r`, alone or among other letters. clap does not tell it from `--reverse`.
fn has_short_reverse() -> bool {
    let is_reverse =
        |letters: &str| letters.contains('r') && letters.chars().all(|it| it.is_ascii_alphanumeric());
    std::env::args_os()
        .any(|word| word.to_str().and_then(|word| word.strip_prefix('-')).is_some_and(is_reverse))
}

impl SearchFlags {
    pub(crate) fn has_context(&self) -> bool {
        self.context.or(self.before_context).or(self.after_context).is_some()
    }

    pub(crate) fn asks_for_view(&self) -> bool {
        self.color.is_some() || self.cut || self.indent
    }

    /// Whether records get the format for terminals, which `is_usual` without any of these flags.
    pub(crate) fn has_view(&self, format: &FormatFlags, is_usual: bool) -> bool {
        format.is_default()
            && (is_usual || self.color == Some(ColorChoice::Always) || self.cut || self.indent)
    }

    /// [`Setup::sink`], with these flags.
    pub(crate) fn sink(&self, setup: &Setup<'_>, is_terminal: bool) -> anyhow::Result<Sink> {
        if (self.cut || self.indent) && !setup.format.is_default() {
            return Err(usage(
                "'--cut' and '--indent' apply to the format for terminals: omit the other format",
            ));
        }
        if self.has_context() && !setup.filters.is_given() {
            return Err(usage(
                "context is printed around matches: give '--grep PATTERN' or '--where CONDITION'",
            ));
        }
        if self.reverse && setup.format.has_program() && has_short_reverse() {
            note_directly(
                "'-r' prints the newest records first, as '--reverse' does without this note; --jq always prints raw strings",
            );
        }
        let mut sink = setup.sink(is_terminal)?;
        let highlights = is_terminal && has_colors(self.color.unwrap_or_default());
        let mut highlighter = sink.renderer.selection.highlighter();
        // The patterns of headers stay, because they also decide which headers `--cut` keeps.
        if !highlights {
            highlighter.key_patterns.clear();
            highlighter.value_patterns.clear();
        }
        sink.renderer.set_highlighter(Highlighter { keeps_colors: self.ansi, ..highlighter });
        sink.renderer.shows_groups = is_terminal || setup.is_for_people;
        let [before, after] =
            [self.before_context, self.after_context].map(|it| it.or(self.context).unwrap_or(0) as usize);
        let (leading, trailing) = if self.reverse { (after, before) } else { (before, after) };
        sink.context = self.has_context().then(|| Box::new(Context::new(leading, trailing)));
        Ok(sink)
    }

    pub(crate) fn view(&self, shows_topic: bool, spans: &[Span], output: &Output) -> View {
        let color = match self.color.unwrap_or_default() {
            ColorChoice::Auto if !output.is_terminal() => ColorChoice::Never,
            color => color,
        };
        let mut view = View::new(spans.iter().map(|span| (&span.partition, span.latest)), shows_topic, color);
        view.is_piped = !output.is_terminal();
        if self.cut {
            let margin = if self.has_context() { CONTEXT_MARGIN.len() } else { 0 };
            view.long_values = LongValues::Cut(output.line_columns().saturating_sub(margin));
        } else if self.indent {
            view.long_values = LongValues::Indented;
        }
        view
    }
}
