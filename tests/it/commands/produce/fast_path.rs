//! The fast path for delimited records has the results of the general path, which `--tee` selects. Parsing on several threads has
//! those of one thread, which `-c` selects.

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

/// 600 KB of `ordinary` lines with a number in place of each `#`, among which one in 150 is `odd`.
fn lines_of(random: &mut Random, ordinary: &str, odd: &[&str]) -> String {
    let mut input = String::new();
    while input.len() < 600_000 {
        let is_odd = input.len() > 20_000 && random.one_in(150);
        let line = if is_odd { odd[random.below(odd.len())] } else { ordinary };
        input += &line.replace('#', &input.len().to_string()).replace('~', &"x".repeat(random.below(900)));
    }
    input
}

#[test]
fn several_threads_give_the_records_and_messages_of_one() {
    let mut random = Random::new();
    let dirs = [LogDir::new(), LogDir::new()];
    let folder = tempfile::tempdir().unwrap();
    let schema = folder.path().join("row.proto");
    std::fs::write(&schema, "syntax = \"proto3\"; message Row { int64 id = 1; string text = 2; }").unwrap();
    let schema = schema.to_str().unwrap();
    let envelope = "{\"key\":\"#\",\"value\":\"~\\n\",\"headers\":[{\"key\":\"a\",\"value\":\"#\"},{\"key\":\"b\",\"value\":null}],\"timestamp\":1700000000001}\n";
    let rows = [
        "\n",
        "#,\"a\nb,~\n\"\r\n",
        "#\n",
        "text,~\n",
        "#,\"a\"b\n",
        ",\n",
        "\u{feff}id,other\n",
        "id,text\n",
    ];
    let cases: [(&[&str], &str, &str, &[&str]); 5] = [
        (
            &["--schema", schema, "--key-field", ".id"],
            "",
            "{\"id\":#,\"text\":\"~\"}\n",
            &["\n", "{\"id\":[]}\n", "#,\n"],
        ),
        (&["--schema", schema, "-K", "="], "", "#={\"text\":\"~\"}\n", &["\n", "no key\n", "#={\"no\":1}\n"]),
        (&["--json"], "", envelope, &["\n", "{\"value\":\n", "{\"key\":\"#\",\"value\":null}\n"]),
        (&["--csv"], "id,text\n", "#,~\n", &rows),
        (&["--csv", "--schema", schema], "id,text\n", "#,\"~\n~\"\n", &rows),
    ];
    for (number, (flags, header, ordinary, odd)) in cases.into_iter().enumerate() {
        let topic = format!("t{number}");
        let input = header.to_owned() + &lines_of(&mut random, ordinary, odd);
        let arguments = [&["produce", &topic, "--tee", "--timestamp", "1700000000"], flags].concat();
        let [several, one] = [(&dirs[0], &[][..]), (&dirs[1], &["-c", "1000000"])].map(|(dir, count)| {
            let CommandOutput { code, out, err, .. } =
                dir.klamm(&[&arguments, count].concat(), input.as_bytes());
            let records = dir.consume(&topic, "%T %k %v{base64} %h{%k=%v,}\\n");
            (code, err.replace(dir.0.path().to_str().unwrap(), "DIR"), out, records)
        });
        assert!(several.3.lines().count() > 500, "{flags:?}: {}", several.1);
        assert_eq!((several.0, &several.1), (one.0, &one.1), "{flags:?}");
        assert!(several == one, "{flags:?}");
    }
}
