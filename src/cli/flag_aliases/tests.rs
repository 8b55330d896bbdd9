//! Tests of the translation, and of its tables against the command tree.

use super::synonyms::{FALSE_FRIENDS, FLAGS, POSITIONALS};
use super::table::TABLE;
use super::tips::leaves;
use super::*;

fn alias(line: &str) -> Result<String, String> {
    let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    let translated = translate(&crate::command(), &words).map_err(|error| error.to_string())?;
    let translated = translated.unwrap_or(words);
    Ok(translated.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" "))
}

#[test]
fn equivalent_flags_are_translated() {
    for (theirs, expected) in [
        // Kafka's scripts.
        (
            "klamm consume --bootstrap-server h:1 --topic t --from-beginning --max-messages 3",
            "klamm consume t --bootstrap h:1 --count 3",
        ),
        (
            "klamm topics --bootstrap-server=h:1 --create --topic t --partitions 3",
            "klamm topics create t --bootstrap=h:1 --partitions 3",
        ),
        (
            "klamm groups --reset-offsets --topic t --group g --to-earliest --execute",
            "klamm groups reset g t --to-earliest --execute",
        ),
        ("klamm reassign --execute --reassignment-json-file p.json", "klamm reassign run p.json"),
        ("klamm serve a.properties --override a=b", "klamm serve --config a.properties --set a=b"),
        ("klamm produce --topic t --producer-property acks=1", "klamm produce t -X acks=1"),
        (
            "klamm transactions --bootstrap-server h:1 abort --topic t --partition 2 --start-offset 5",
            "klamm transactions abort t:2=5 --bootstrap h:1",
        ),
        ("klamm transactions describe-producers --partition 2 --topic t", "klamm transactions producers t:2"),
        (
            "klamm acls --bootstrap-server h:1 --add --allow-principal User:a --operation Read --topic t --group g",
            "klamm acls allow User:a Read topic:t group:g --bootstrap h:1",
        ),
        ("klamm acls --list --topic t", "klamm acls list topic:t"),
        (
            "klamm cluster elect-leaders --election-type UNCLEAN --topic t --partition 1",
            "klamm cluster elect-leaders t:1 --unclean",
        ),
        (
            "klamm cluster set-feature --feature a=1 --feature b=2 --dry-run",
            "klamm cluster set-feature a=1 b=2 --dry-run",
        ),
        (
            "klamm bench produce --topic t --num-records 9 --throughput -1 --record-size 1",
            "klamm bench produce t --records 9 --record-size 1",
        ),
        ("klamm bench consume --group g --topic t --messages 9", "klamm bench consume t --records 9"),
        // kafka_exporter's.
        (
            "klamm metrics --kafka.server=h:1 --topic.filter ^a --web.listen-address=:9308",
            "klamm metrics --bootstrap=h:1 --topics ^a --listen=:9308",
        ),
        // kcat's.
        ("klamm -b h:1 -t t -C -o -5 -eq", "klamm consume t -b h:1 -o -5 -e"),
        ("klamm -P -tt -K: -l f.txt", "klamm produce t -K: f.txt"),
        ("klamm consume -ett -p0", "klamm consume t -e -p0"),
        ("klamm -L -J -b h:1 -t t", "klamm topics describe t --json -b h:1"),
        // rpk's, kubectl's, everybody's.
        ("klamm consume t -n10 --brokers h:1", "klamm consume t --count=10 --bootstrap h:1"),
        ("klamm -b h:1 --timeout 1s topics list", "klamm topics list -b h:1 --timeout 1s"),
        ("klamm topics -d data list --json", "klamm topics list -d data --json"),
        ("klamm --bootstrap-server h:1 topics list", "klamm topics list --bootstrap h:1"),
        ("klamm help topics create", "klamm topics create --help"),
        ("klamm version", "klamm --version"),
    ] {
        assert_eq!(alias(theirs).as_deref(), Ok(expected), "{theirs}");
    }
}

#[test]
fn native_and_unknown_flags_are_unchanged() {
    for line in [
        "klamm consume t -g g -o -5 --grep -t",
        "klamm produce t -- --topic",
        "klamm groups lag --topic t:0 --watch",
        "klamm dump-segment f --key-decoder-class --summary",
        "klamm log-dirs -p move",
        "klamm topics frobnicate --create",
        "klamm consume --frobnicate t",
        "klamm",
    ] {
        assert_eq!(alias(line).as_deref(), Ok(line));
    }
}

#[test]
fn help_is_a_command_of_every_level() {
    for (typed, selected) in [("klamm help", "klamm --help"), ("klamm topics help", "klamm topics --help")] {
        assert_eq!(alias(typed).as_deref(), Ok(selected));
    }
}

#[test]
fn flags_without_an_equivalent_produce_a_hint() {
    for (theirs, named) in [
        ("klamm -t orders", "klamm consume TOPIC"),
        ("klamm list", "klamm topics list"),
        ("klamm topics add-partitions t -n 2", "klamm topics alter"),
        ("klamm acls --add --allow-principal User:a --consumer --topic t", "acls allow PRINCIPAL consume"),
        ("klamm acls --add --deny-principal User:a --topic t", "klamm acls deny PRINCIPAL"),
        ("klamm cluster --bootstrap-server h:1 version-mapping", "klamm cluster features"),
        ("klamm cluster disable --feature a", "klamm cluster set-feature FEATURE=0"),
        ("klamm bench produce --topic t --throughput 9", "klamm bench latency"),
    ] {
        let error = alias(theirs).unwrap_err();
        assert!(error.contains(named) && error.contains("Usage: klamm"), "{theirs}: {error}");
    }
}

/// What runs for the words after `klamm`, or the error.
fn answer(tree: &mut Command, guess: &str) -> Result<String, String> {
    let line: Vec<OsString> = ["klamm"].into_iter().chain(guess.split(' ')).map(OsString::from).collect();
    let line = translate(tree, &line).map_err(|error| error.to_string())?.unwrap_or(line);
    match tree.try_get_matches_from_mut(&line) {
        Ok(_) => Ok(line[1..].join(OsStr::new(" ")).into_string().unwrap()),
        Err(error) => Err(with_tips(tree, &line, error).to_string()),
    }
}

#[test]
fn a_guess_works_or_gets_the_answer() {
    let mut tree = crate::command();
    let mut wrong = Vec::new();
    for row in include_str!("guesses.txt").lines().filter(|row| !row.starts_with('#')) {
        let (guess, expected) = row.split_once(" => ").or_else(|| row.split_once(" !> ")).unwrap();
        match answer(&mut tree, guess) {
            Ok(line) if row.contains(" => ") && line == expected => {}
            Err(error) if row.contains(" !> ") && error.contains(expected) => {}
            other => wrong.push(format!("{row}: {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_time_is_not_directed_to_a_flag_that_names_a_source() {
    for guess in ["verify --since 1h", "mirror run --since 1h"] {
        let error = answer(&mut crate::command(), guess).unwrap_err();
        assert!(!error.contains("try '--from"), "{error}");
    }
}

#[test]
fn a_range_of_lines_is_not_directed_to_the_flag_that_delays_them() {
    for flag in ["--since", "--from", "--from-end", "--from-start", "--until", "--start-time"] {
        let error = answer(&mut crate::command(), &format!("produce t --follow a.log {flag}")).unwrap_err();
        assert!(!error.contains("'--at"), "{error}");
    }
}

#[test]
fn only_a_typing_mistake_has_a_similar_name() {
    let mut tree = crate::command();
    for guess in [
        "consume t --frobnicate",
        "consume t --fail",
        "produce t --tomb",
        "dump-segment f --verify",
        "cluster setup",
    ] {
        let error = answer(&mut tree, guess).unwrap_err();
        assert!(!error.contains("similar"), "{guess}: {error}");
    }
}

fn find<'a>(tree: &'a Command, path: &str) -> &'a Command {
    let names = Vec::from_iter(path.split([' ', '*']).filter(|name| !name.is_empty()));
    let (command, rest) = descend(tree, &names);
    assert!(rest.is_empty(), "there is no command {path:?}");
    command
}

/// Every flag among `words` is one of `command`, or of a command below it.
fn assert_has_flags(command: &Command, words: &str) {
    for (flag, _) in words.split(' ').filter_map(|word| split(OsStr::new(word))) {
        let mut commands = leaves(command).into_iter().chain([command]);
        assert!(commands.any(|it| find_argument(it, flag).is_some()), "{command} lacks {flag} of {words:?}");
    }
}

fn assert_advice_is_real(tree: &Command, command: &Command, advice: &str) {
    for part in format!(" {advice}").split(" '").skip(1) {
        let quoted = part.split('\'').next().unwrap();
        let Some(line) = quoted.strip_prefix("klamm ") else {
            assert_has_flags(command, quoted);
            continue;
        };
        let words = Vec::from_iter(line.split(' '));
        let (named, rest) = descend(tree, &words);
        let required = named.get_positionals().filter(|arg| arg.is_required_set()).count();
        assert!(!named.is_subcommand_required_set() && rest.len() >= required, "{advice}");
        assert_has_flags(named, line);
    }
}

#[test]
fn every_alias_and_hint_names_real_commands_and_flags() {
    let tree = crate::command();
    for (at, .., tip) in FALSE_FRIENDS {
        assert_advice_is_real(&tree, find(&tree, at), tip);
    }
    for (at, _, alias) in TABLE {
        let command = find(&tree, at);
        match alias {
            Flag(flag) | Template(flag) | Trailing(flag) => assert_has_flags(command, flag),
            Subcommand(names) => _ = find(command, names),
            OtherCommand(path) => _ = find(&tree, path),
            ValueMap(meanings, advice) => {
                meanings.iter().for_each(|(_, flags)| assert_has_flags(command, flags));
                assert_advice_is_real(&tree, command, advice);
            }
            Hint(advice) => assert_advice_is_real(&tree, command, advice),
            Positional(_) | Prefixed(..) | Suffix(..) | Ignored | OutputFormat | Collected
            | CollectedSwitch => {}
        }
    }
}

#[test]
fn every_synonym_stands_for_something_real() {
    let tree = crate::command();
    let commands = leaves(&tree);
    FLAGS.iter().for_each(|(_, flags)| assert_has_flags(&tree, flags));
    for name in SUBCOMMANDS.iter().flat_map(|(_, names)| names.split(' ')).chain(READING) {
        assert!(commands.iter().any(|command| command.get_name() == name), "{name}");
    }
    let positionals =
        String::from_iter(commands.iter().flat_map(|it| it.get_positionals()).map(Arg::to_string));
    for name in POSITIONALS.iter().flat_map(|(_, names)| names.split(' ')) {
        assert!(positionals.split(|c: char| !c.is_alphabetic()).any(|it| it == name), "{name}");
    }
}
