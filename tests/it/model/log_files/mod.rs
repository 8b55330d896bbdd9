//! Histories of a program that writes and rotates log files, and of their shipper. Each line arrives once, or a run names its
//! file.
//!
//! The program has 18 ways to name and rotate its files, with equal beginnings and equal files, deletion, compression,
//! preallocation, new host names and copied volumes. The shipper can run between any two steps of a compression, and the program can
//! be killed there. Some shippers begin at the end, and some have filters that drop, rewrite and multiply lines, and fail on one line
//! of each file.
//!
//! A run may name a file instead of sending its lines only after a new host name, a copied volume, or a rotation that copies or
//! replaces equal files.

mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let [steps::Step::Program(scheme, voice, flags), rest @ ..] = steps else { return None };
    let mut world = world::World::new(&binary(), *scheme, *voice, *flags);
    let mut steps_run = 1;
    let outcome = world.start().and_then(|()| {
        rest.iter().try_for_each(|step| {
            steps_run += 1;
            world.step(step)
        })
    });
    let violation = outcome.and_then(|()| world.finish()).err()?;
    let title = format!("with {scheme:?}: {}", violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run, title })
}

#[test]
fn equal_rotated_files_in_a_copied_volume_are_not_skipped_in_silence() {
    use steps::Step::{CopyVolume, Program, Rotate, Ship, Write};
    let write = |lines| Write { lines, is_cut: false };
    let rotate = || Rotate { cuts_to_size: false, compression: steps::Compression::default() };
    let history = [
        vec![Program(steps::Scheme::NumbersCompressed, steps::Voice::Banner(1), steps::Flags::default())],
        vec![write(100), Ship, rotate(), write(1), Ship, rotate(), Ship],
        vec![write(1), rotate(), write(1), rotate(), write(1), rotate()],
        vec![write(100), CopyVolume { keeps_times: false }, rotate()],
    ];
    assert_eq!(run(&history.concat(), None).map(|failure| failure.title), None);
}

#[test]
fn a_log_that_is_compressed_beside_its_original_arrives_once() {
    use steps::Step::{Program, Rotate, Ship, Write};
    let write = Write { lines: 100, is_cut: false };
    let rotate = |looks, killed_after| Rotate {
        cuts_to_size: false,
        compression: steps::Compression { looks, killed_after },
    };
    let history = [
        vec![Program(steps::Scheme::Logback, steps::Voice::Banner(100), steps::Flags::default())],
        vec![write.clone(), Ship, rotate(u8::MAX, None)],
        vec![write, rotate(0, Some(3))],
    ];
    assert_eq!(run(&history.concat(), None).map(|failure| failure.title), None);
}
