//! The fast path for delimited records has the results of the general path, which `--tee` selects.

use super::LogDir;
use crate::support::CommandOutput;
use crate::support::random::Random;

/// Options, each of which is given or not.
const OPTIONS: [&[&str]; 7] = [
    &["-Z"],
    &["-c", "700"],
    &["-p", "1"],
    &["-z", "lz4"],
    &["-X", "buffer.memory=20000"],
    &["-X", "batch.size=3000"],
    &["-D", ";"],
];

/// Short and long lines, some of which are blank, lack a key, or exceed the size limit.
fn input(random: &mut Random) -> Vec<u8> {
    let pieces: [&[u8]; 11] =
        [b"\n", b"\n", b";", b":", b"::", b"\r", b" ", b"a", b"key", b"\t", b"\xc3\xa4"];
    let mut input = b"first::line\n;".to_vec();
    for _ in 0..random.below(12_000) {
        if random.one_in(60) {
            input.resize(input.len() + random.below(6_000), b'x');
        } else {
            input.extend_from_slice(pieces[random.below(pieces.len())]);
        }
    }
    input
}

#[test]
fn records_errors_and_exit_codes_are_those_of_the_general_path() {
    let mut random = Random::new();
    let dirs = [LogDir::new(), LogDir::new()];
    for round in 0..12 {
        let topic = format!("t{round}");
        let input = input(&mut random);
        let keys: [&[&str]; 4] =
            [&["--partitioner", "round-robin"], &["-k", "fixed"], &["-K", ":"], &["-K", "::"]];
        let mut arguments =
            vec!["produce", &topic, "--timestamp", "1700000000", "-X", "max.request.size=5000"];
        let options = OPTIONS.into_iter().filter(|_| random.one_in(2)).collect::<Vec<_>>();
        let has = |flag| options.iter().any(|option| option[0] == flag);
        // Records without a key go to random partitions, unless the partitioner or -p says otherwise.
        match (round % 4, has("-p"), has("-Z")) {
            (0, true, _) => {}
            (kind @ 2.., false, true) => arguments.extend([keys[kind], keys[0]].concat()),
            (kind, ..) => arguments.extend(keys[kind]),
        }
        arguments.extend(options.concat());
        let [fast, general] = [(&dirs[0], None), (&dirs[1], Some("--tee"))].map(|(dir, tee)| {
            dir.klamm(&["topics", "create", &topic, "-p", "3"], b"").succeeded();
            let CommandOutput { code, err: message, .. } =
                dir.klamm(&[&arguments[..], tee.as_slice()].concat(), &input);
            let records = dir.consume(&topic, "%p %o %T %K %k{hex} %V %v{hex}\\n");
            let mut records: Vec<String> = records.lines().map(str::to_owned).collect();
            records.sort();
            (code, message.replace(dir.0.path().to_str().unwrap(), "DIR"), records)
        });
        assert!(!fast.2.is_empty(), "{arguments:?}: {}", fast.1);
        assert_eq!((fast.0, &fast.1), (general.0, &general.1), "{arguments:?}");
        assert!(fast.2 == general.2, "{arguments:?}");
    }
}
