//! A user who does only what klamm's messages say, and one who only looks at the wreck.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use regex::Regex;

use super::super::check::Violation;
use super::super::shell::{Output, Shell};
use super::harms::{Harm, Wreck};
use super::original::{Original, Record, TOPICS, records_in};
use crate::support::suggestions::suggested;

const STEPS_MAX: usize = 3;
const NEW_ID: &str = "use a new transactional ID";

const READERS: [&str; 17] = [
    "consume orders paid -e -d w",
    "consume ^ --skip-damaged -d w",
    "consume w/[op]*-?",
    "tail orders -e -d w",
    "count ^ --since 45d -d w",
    "get state --table -d w",
    "topics list -l -d w",
    "offsets get orders -d w",
    "groups lag g -d w",
    "transactions list -d w",
    "configs get topic:orders -d w",
    "acls list -d w",
    "log-dirs -d w",
    "dump-segment w",
    "verify w",
    "restore w -d w-plan --partial",
    "backup safe -d w",
];

pub fn run(shell: &mut Shell, original: &Original, wreck: &Wreck) -> Result<(), Violation> {
    let mut intact = original.intact_in(&shell.path("w"));
    if wreck.harms.contains(&Harm::AdoptedSegments) {
        intact.extend(records_in(&shell.path("w"), "adopted-0"));
    }
    shell.must("cp -a w w-untouched")?;
    let (dir, said) = follow_advice(shell, wreck)?;
    compare(shell, &dir, &intact, &said)?;
    shell.must("rm -r w; mv w-untouched w")?;
    let backup = look(shell)?;
    if backup.code == 0 {
        shell.note("klamm backup safe -d w");
        compare(shell, "safe", &intact, &backup.stderr)?;
    }
    Ok(())
}

/// Runs all readers, and returns the output of the backup.
fn look(shell: &mut Shell) -> Result<Output, Violation> {
    let before = hashes(&shell.path("w"));
    let mut outputs = Vec::new();
    for reader in READERS {
        let output = shell.query(&format!("klamm {reader} > /dev/null"))?;
        if ![0, 1, 3].contains(&output.code) {
            return Err(Violation::new("a reader has an undocumented exit code", &output).with(reader));
        }
        if hashes(&shell.path("w")) != before {
            return Err(Violation::new("a reader changes the directory", &output).with(reader));
        }
        outputs.push(output);
    }
    Ok(outputs.pop().unwrap())
}

/// Of the content and the time of everything below `dir`.
fn hashes(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut all = BTreeMap::new();
    for path in dir.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()) {
        let mut hasher = DefaultHasher::new();
        (fs::read(&path).ok(), path.metadata().unwrap().modified().unwrap()).hash(&mut hasher);
        all.extend(hashes(&path));
        all.insert(path, hasher.finish());
    }
    all
}

/// Returns the directory that works, and all that klamm has said on the way.
fn follow_advice(shell: &mut Shell, wreck: &Wreck) -> Result<(String, String), Violation> {
    let mut dir = "w".to_owned();
    let mut said = String::new();
    let mut done = BTreeSet::new();
    let mut advice = if wreck.writes_first { shell.run(&writes(&dir, &said))?.stderr } else { String::new() };
    loop {
        let output = shell
            .run(&format!("klamm verify -q {dir} && {} && klamm verify -q {dir}", writes(&dir, &said)))?;
        advice = format!("{advice}{}{}", output.stdout, output.stderr);
        said += &advice;
        if output.code == 0 {
            return Ok((dir, said));
        }
        if output.stderr.contains(NEW_ID) && done.len() < STEPS_MAX && done.insert(NEW_ID.to_owned()) {
            continue;
        }
        let mut commands: Vec<String> = suggested(&advice).into_iter().map(str::to_owned).collect();
        commands.retain(|it| {
            (it.starts_with("klamm restore") && it.contains(" -d "))
                || it.starts_with("klamm verify --repair ")
        });
        commands.extend(advice.contains("--repair").then(|| format!("klamm verify --repair {dir}")));
        let next = commands.into_iter().find(|it| done.len() < STEPS_MAX && done.insert(it.clone()));
        let Some(next) = next else {
            return Err(Violation::new("the advice leads nowhere", &output).with(&advice));
        };
        let outcome = shell.run(&next)?;
        advice = format!("{}{}", outcome.stdout, outcome.stderr);
        if let Some((_, target)) = next.split_once(" -d ") {
            if ![0, 3].contains(&outcome.code) || outcome.stdout.contains("unfinished") {
                return Err(Violation::new("a suggested restore fails", &outcome));
            }
            target.split(' ').next().unwrap().clone_into(&mut dir);
            said += &std::mem::take(&mut advice);
        }
    }
}

/// They need every partition and both coordinators, and apply retention.
fn writes(dir: &str, said: &str) -> String {
    let mut lines =
        Vec::from(TOPICS.map(|topic| format!("seq -f %g:new 9 | klamm produce {topic} -K : -d {dir}")));
    lines[1] += if said.contains(NEW_ID) { " --transactional-id y" } else { " --transactional-id x" };
    lines.push(format!("klamm groups reset new orders --to latest --execute -d {dir} > /dev/null"));
    lines.join(" && ")
}

fn compare(shell: &mut Shell, dir: &str, intact: &[Record], said: &str) -> Result<(), Violation> {
    let output = shell.must(&format!(r"klamm consume ^ -e -f '%t-%p %o %s\n' -d {dir}"))?;
    let lines: BTreeSet<&str> = output.stdout.lines().collect();
    let quiet = Output { stdout: String::new(), ..output.clone() };
    if lines.len() < output.stdout.lines().count() || output.stdout.contains("aborted-") {
        return Err(Violation::new("a record is doubled, or was aborted", &quiet).with(said));
    }
    let ranges = Regex::new(r"offsets? (\d+)(?: to (\d+)|( on))?").unwrap();
    let said = format!("{said}{}", output.stderr);
    for Record { partition, offset, value, .. } in intact {
        let line = format!("{partition} {offset} {value}");
        let mut named =
            said.lines().filter(|it| it.contains(partition)).flat_map(|it| ranges.captures_iter(it));
        let has_offset = |range: regex::Captures<'_>| {
            let number = |group| range.get(group).and_then(|it| it.as_str().parse::<i64>().ok());
            let last = range.get(3).map(|_| i64::MAX).or(number(2)).or(number(1));
            (number(1)..=last).contains(&Some(*offset))
        };
        if !lines.contains(&*line) && !named.any(has_offset) {
            return Err(Violation::new("an intact record is lost in silence", &quiet)
                .with(&said)
                .with(&line));
        }
    }
    Ok(())
}
