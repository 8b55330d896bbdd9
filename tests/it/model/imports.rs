//! Histories of a log with headers and stack traces that is rotated, compressed and imported. Each import has every line, with
//! the time of the dated line before it, or else with that of the first dated line.
//!
//! The log is imported as files, through a pipe, and with a shipper.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

use super::check::Violation;
use super::shell::Shell;
use super::{Failure, binary};

const FLAGS: &str = r"--parse '^(?<t>\d+) ' --timestamp-field .t -d data";

#[derive(Clone, Debug)]
pub enum Step {
    Dated,
    /// Lines of 500 bytes. Many fill more than a pipe, or a block of input.
    Undated(usize),
    /// The command turns the file `app.log` into its rotated form.
    Rotate(&'static str),
    Import(Route),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    OldestFirst,
    NewestFirst,
    /// One pipe with a gzip member for each file.
    Pipe,
    /// A first run that stops after one line, and a second run.
    Shipper,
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
        let forms =
            vec!["cat app.log", "gzip < app.log", "head -c 5 app.log | gzip; tail -c +6 app.log | gzip"];
        let routes = vec![Route::OldestFirst, Route::NewestFirst, Route::Pipe, Route::Shipper];
        prop_oneof![
            2 => Just(Step::Dated),
            4 => select(vec![1, 4, 4, 600]).prop_map(Step::Undated),
            2 => select(forms).prop_map(Step::Rotate),
            2 => select(routes).prop_map(Step::Import),
        ]
        .boxed()
    }

    fn apply(plan: Self, _: &Step) -> Self {
        plan
    }
}

#[derive(Clone)]
struct Line {
    text: String,
    seconds: Option<usize>,
}

struct World {
    shell: Shell,
    /// The oldest first.
    rotated: Vec<(String, Vec<Line>)>,
    current: Vec<Line>,
}

pub(super) fn run(steps: &[Step], _: Option<&str>) -> Option<Failure> {
    let mut world = World { shell: Shell::start(&binary()), rotated: Vec::new(), current: Vec::new() };
    let (index, violation) =
        steps.iter().enumerate().find_map(|(index, step)| Some((index, world.step(index, step).err()?)))?;
    let title = format!("after {:?}: {}", steps[index], violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: index + 1, title })
}

impl World {
    fn step(&mut self, index: usize, step: &Step) -> Result<(), Violation> {
        match *step {
            Step::Dated => {
                let seconds = 1_700_000_000 + 3_600 * index;
                self.current.push(Line { text: format!("{seconds} event"), seconds: Some(seconds) });
                self.shell.must(&format!("echo {seconds} event >> app.log")).map(drop)
            }
            // A header stays below the bound of the search.
            Step::Undated(_) if self.current.len() > 1_000 => Ok(()),
            Step::Undated(count) => {
                let line = |number| Line { text: format!("#{index}-{number:0500}"), seconds: None };
                self.current.extend((1..=count).map(line));
                self.shell.must(&format!("seq -f '#{index}-%0500.0f' {count} >> app.log")).map(drop)
            }
            // Without a dated line, a file would get the time of the import.
            _ if self.current.iter().all(|line| line.seconds.is_none()) => {
                self.step(index, &Step::Dated)?;
                self.step(index, step)
            }
            Step::Rotate(command) => {
                let suffix = if command.contains("gzip") { ".gz" } else { "" };
                let name = format!("app.log-202311{:02}{suffix}", index + 1);
                self.shell.must(&format!("({command}) > {name}; rm app.log"))?;
                self.rotated.push((name, std::mem::take(&mut self.current)));
                Ok(())
            }
            Step::Import(route) => self.import(&format!("t{index}"), route),
        }
    }

    fn import(&mut self, topic: &str, route: Route) -> Result<(), Violation> {
        let mut files = self.rotated.clone();
        files.push(("app.log".to_owned(), self.current.clone()));
        if route == Route::NewestFirst {
            files.reverse();
        }
        let (names, mut inputs): (Vec<_>, Vec<_>) = files.into_iter().unzip();
        if matches!(route, Route::Pipe | Route::Shipper) {
            inputs = vec![inputs.concat()];
        }
        let (names, produce) = (names.join(" "), format!("klamm produce {topic} {FLAGS}"));
        self.shell.must(&format!("klamm topics create {topic} --config retention.ms=-1 -d data"))?;
        let produced = self.shell.must(&match route {
            Route::OldestFirst | Route::NewestFirst => format!("{produce} {names}"),
            Route::Pipe => {
                format!("for f in {names}; do gzip -dcf $f | gzip; done > all; cat all | {produce}")
            }
            Route::Shipper => format!("{produce} --resume 'app.log*' -c 1 && {produce} --resume 'app.log*'"),
        })?;
        // On a busy machine, a pipe can pause like that of a running program.
        let has_paused = route == Route::Pipe && produced.stderr.contains("with the current time");
        let stored = self.shell.must(&format!(r"klamm consume {topic} -e -f '%T %s\n' -d data"))?;
        let (times, texts): (Vec<_>, Vec<_>) =
            stored.stdout.lines().map(|line| line.split_once(' ').unwrap_or_default()).unzip();
        if !inputs.iter().flatten().map(|line| line.text.as_str()).eq(texts) {
            return Err(Violation::new("the topic has other lines than the files", &produced));
        }
        // A wait for input adds seconds to a time, and dated lines are hours apart.
        let hours = times.iter().map(|ms| ms.parse::<usize>().unwrap() / 3_600_000);
        if !has_paused && !inputs.iter().flat_map(|lines| expected_hours(lines)).eq(hours) {
            return Err(Violation::new("a line has the wrong time", &produced));
        }
        Ok(())
    }
}

fn expected_hours(lines: &[Line]) -> impl Iterator<Item = usize> {
    let first = lines.iter().find_map(|line| line.seconds).unwrap();
    lines.iter().scan(first, |seconds, line| {
        *seconds = line.seconds.unwrap_or(*seconds);
        Some(*seconds / 3_600)
    })
}
