//! Writers and readers on one directory, while whoever holds it is killed and `serve` comes and goes: every command that is
//! not killed succeeds, and every acknowledged record is there once, in its writer's order.

use nix::sys::signal::kill;
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::scope;

use super::*;
use crate::support::random::Random;
use crate::support::{CommandOutput, Server};

/// A busy machine must not make a holder look suspended.
const PATIENT: &str = "--timeout 2m";
const PARTITIONS: usize = 3;

#[test]
fn a_dozen_commands_lose_and_double_nothing_while_holders_are_killed() {
    stress(12, 20);
}

#[test]
#[ignore = "takes minutes: .ci/run --whole runs it"]
fn a_hundred_commands_lose_and_double_nothing_while_holders_are_killed_200_times() {
    stress(100, 200);
}

struct World {
    dir: Dir,
    is_over: AtomicBool,
    /// Told of each acknowledgement, which paces the kills.
    progress: Sender<()>,
}

/// Ends the other threads, also when the one that has it panics.
struct EndsAll<'a>(&'a World);

impl Drop for EndsAll<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
        let _ = self.0.progress.send(());
    }
}

fn stress(commands: usize, kills: usize) {
    let mut random = Random::new();
    let (progress, progressed) = channel();
    let world = &World { dir: Dir::new(), is_over: AtomicBool::new(false), progress };
    world.dir.output_of(
        &format!("topics create t -p {PARTITIONS} --config segment.bytes=1048576 --config retention.ms=-1"),
        "",
    );
    let acknowledged: BTreeMap<String, usize> = scope(|scope| {
        let _ends = EndsAll(world);
        let mut writers = Vec::new();
        for number in 0..commands {
            let random = Random::from_seed(random.next());
            match number % 4 {
                0 => drop(scope.spawn(move || world.read(number, random))),
                _ => writers.push(scope.spawn(move || world.write(number, random))),
            }
        }
        let mut killed = 0;
        let mut server = None::<Server>;
        while killed < kills && !world.is_over() {
            progressed.try_iter().for_each(drop);
            progressed
                .iter()
                .take_while(|()| !world.is_over())
                .take(1 + random.below(commands))
                .for_each(drop);
            match (random.below(4), server.take()) {
                (0, None) => server = Some(world.dir.serve(PATIENT)),
                (0 | 1, Some(mut server)) => drop(server.stop_with(Signal::SIGTERM).succeeded()),
                (_, _server) => {
                    let holder = world.dir.holder().map(|pid| Pid::from_raw(pid.cast_signed()));
                    killed += usize::from(holder.is_some_and(|pid| kill(pid, Signal::SIGKILL).is_ok()));
                }
            }
        }
        world.is_over.store(true, Ordering::Relaxed);
        drop(server);
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    let stored = counts(&world.dir.output_of("consume t -e", ""));
    for (writer, count) in &acknowledged {
        assert!(
            stored.get(writer).unwrap_or(&0) >= count,
            "{writer}: {:?} of {count} records",
            stored.get(writer)
        );
    }
    eprintln!(
        "{} records of {} writers were acknowledged",
        acknowledged.values().sum::<usize>(),
        acknowledged.len()
    );
    world.dir.output_of("produce t", "");
    world.dir.output_of("verify", "");
}

impl World {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Runs one `produce` after the other; returns how many records each had acknowledged.
    fn write(&self, number: usize, mut random: Random) -> Vec<(String, usize)> {
        let _ends = EndsAll(self);
        let mut runs = Vec::new();
        while !self.is_over() {
            let name = format!("w{number}.{}", runs.len());
            let partition = random.below(PARTITIONS);
            // Small batches keep several in flight; a producer of old records looks expired after each takeover.
            let flags = ["-a 1", "-X batch.size=500", "--timestamp -400d -X batch.size=500", "-z lz4"]
                [random.below(4)];
            let mut writer = self.dir.start(&format!("produce t -p {partition} --report {flags} {PATIENT}"));
            let mut sent = 0;
            let mut acknowledged = 0;
            for _ in 0..=random.below(12) {
                let burst = sent..sent + 1 + random.below(100);
                sent = burst.end;
                writer.write(&burst.map(|at| format!("{name} {at} {:80}\n", "")).collect::<String>());
                while acknowledged < sent && writer.try_line().is_some() {
                    acknowledged += 1;
                }
                let _ = self.progress.send(());
            }
            if !is_killed(&writer.finish()) {
                assert_eq!(acknowledged, sent, "{name}");
            }
            runs.push((name, acknowledged));
        }
        runs
    }

    /// Reads a partition again and again, from its files or as a group: what is printed has no hole and nothing twice.
    fn read(&self, number: usize, mut random: Random) {
        let _ends = EndsAll(self);
        for run in (0..).take_while(|_| !self.is_over()) {
            let line = if random.one_in(2) {
                format!("consume t -e -p {}", random.below(PARTITIONS))
            } else {
                format!("consume t -e -c 2000 -g r{number}.{run} {PATIENT}")
            };
            let output = self.dir.run(&line, "");
            if !is_killed(&output) {
                counts(&output.succeeded());
            }
        }
    }
}

/// Any other end than a kill has to be a good one.
#[track_caller]
fn is_killed(output: &CommandOutput) -> bool {
    let is_killed = output.signal == Some(Signal::SIGKILL as i32);
    if !is_killed {
        output.succeeded();
    }
    is_killed
}

/// How many records each writer has in `text`, which must be its first ones, in order.
#[track_caller]
fn counts(text: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for line in text.lines() {
        let (writer, number) = line.trim_end().split_once(' ').unwrap();
        let count = counts.entry(writer.to_owned()).or_insert(0);
        assert_eq!(number.parse(), Ok(*count), "of {writer}");
        *count += 1;
    }
    counts
}
