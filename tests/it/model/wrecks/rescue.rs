//! A user who does only what klamm's messages say, and one who only looks at the wreck.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use super::super::check::Violation;
use super::super::shell::{Output, Shell};
use super::advice::{TIER, User};
use super::copies;
use super::harms::{self, Harm};
use super::original::{Original, TOPICS};
use super::plan::{Setting, Wreck, one_of};
use super::rule::{Owed, Reading};
use super::tally::{Effect, Tally};
use crate::support::random::Random;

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

pub fn run(
    shell: &mut Shell,
    original: &Original,
    wreck: &Wreck,
    tally: &mut Tally,
) -> Result<(), Violation> {
    let random = &mut Random::from_seed(!wreck.seed);
    original.reset_bucket();
    shell.must(&format!("rm -rf w w-* safe standby copy?; cp -a {} w", wreck.state()))?;
    harms::cause(shell, "w", wreck, random, tally)?;
    let copies = copies::make(shell, original, wreck, random, tally)?;
    let mut user = User::new("w", copies.iter().map(|copy| copy.name.clone()).collect());
    let owed = Owed::new(shell, original, wreck, copies);
    let backup = look(shell)?;
    if backup.code == 0 {
        shell.note("klamm backup safe -d w");
        Reading::of(shell, "-d safe", &backup.stderr)?.require_read_or_named(&owed.in_wreck)?;
    }
    if wreck.harms == [Harm::InterruptedSwap] {
        shell.must("klamm verify -q w && klamm dump-segment w/state-0 > /dev/null")?;
    }
    if wreck.tops_up {
        let source = if backup.code == 0 { one_of(random, &["w", "safe"]) } else { "w" };
        top_up(shell, one_of(random, &["earlier", "busy"]), source, tally)?;
    }
    if wreck.setting == Setting::Tiered {
        name_the_tier(shell)?;
    }
    if wreck.was_killed
        && !wreck.writes_first
        && wreck.copies.iter().any(|it| it.is_backup())
        && random.one_in(2)
    {
        // Services restart by themselves, which removes the signs of the crash.
        if random.one_in(2) {
            user.run(shell, "klamm topics create started -d w")?;
            user.has_restarted = true;
        }
        user.try_copies(shell)?;
    }
    make_it_work(shell, &mut user, wreck)?;
    owed.check(shell, &user, tally)
}

/// The user knows the address of the tier, and writes it down if a reader asks for it or shows a wrong one.
fn name_the_tier(shell: &mut Shell) -> Result<(), Violation> {
    let stored = fs::read(shell.path("w/tier-url")).unwrap_or_default();
    let stored = String::from_utf8_lossy(&stored);
    if stored.trim() == TIER {
        return Ok(());
    }
    let said = shell.query("klamm consume orders -e -d w > /dev/null")?.stderr;
    if said.contains("tier-url") || (!stored.is_empty() && said.contains(stored.trim())) {
        shell.must(&format!("echo {TIER} > w/tier-url"))?;
    }
    Ok(())
}

/// The second restore may refuse, but its target keeps every record, also those that the source has trimmed since.
fn top_up(shell: &mut Shell, first: &str, second: &str, tally: &mut Tally) -> Result<(), Violation> {
    shell.must(&format!("klamm restore {first} -d standby --execute"))?;
    let before = Reading::of(shell, "-d standby", "")?;
    // Only the same backup can top up a compacted topic.
    let output =
        shell.run(&format!("klamm restore {second} -d standby --exclude state --execute --partial"))?;
    let after = Reading::of(shell, "-d standby", &format!("{}{}", output.stdout, output.stderr))?;
    // Compaction may remove the value `old`.
    if let Some(line) = before.lines.difference(&after.lines).find(|line| !line.ends_with(" old")) {
        return Err(after.violation("a restore deletes a record of its target", line));
    }
    tally.count_if(Effect::ToppedUp, !after.lines.is_subset(&before.lines));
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

/// Follows the advice until a directory verifies, takes writes, and has no transaction that hides them.
fn make_it_work(shell: &mut Shell, user: &mut User, wreck: &Wreck) -> Result<(), Violation> {
    if wreck.writes_first {
        user.run(shell, &writes(user, wreck))?;
    } else if wreck.was_killed && shell.query("klamm verify -q w")?.stderr.contains("the next start will") {
        user.run(shell, "klamm verify -q w")?;
        user.follow_first(shell, |command| command.contains("--from"))?;
    }
    loop {
        let verify = format!("klamm verify -q {}", user.dir);
        let read = format!("klamm consume paid -e -d {} > /dev/null", user.dir);
        let mut output = user.run(shell, &format!("{verify} && {} && {verify}", writes(user, wreck)))?;
        if output.code == 0 {
            output = user.run(shell, &read)?;
            if output.code == 0 && !output.stderr.contains("an open transaction hides") {
                // A directory that works may still lack records.
                if user.follow_first(shell, |command| command.contains("--from"))? {
                    continue;
                }
                return Ok(());
            }
        }
        if output.stderr.contains(NEW_ID) && user.takes_step(NEW_ID) {
            continue;
        }
        user.follow_advice(shell, &output)?;
    }
}

/// They need every partition and both coordinators, and apply retention.
fn writes(user: &User, wreck: &Wreck) -> String {
    let dir = &user.dir;
    let mut lines =
        Vec::from(TOPICS.map(|topic| format!("seq -f %g:new 9 | klamm produce {topic} -K : -d {dir}")));
    lines[1] += match (user.said.contains(NEW_ID), wreck.producer_returns) {
        (true, _) => " --transactional-id z",
        (false, true) => " --transactional-id x",
        (false, false) => " --transactional-id y",
    };
    lines.push(format!("klamm groups reset new orders --to latest --execute -d {dir} > /dev/null"));
    lines.join(" && ")
}
