//! Suggested commands, pasted into a shell.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use klamm_types::shell_word;

use super::shell::Shell;
use crate::support::Server;
use crate::support::suggestions::suggested;
use crate::support::tree::{commands, flag};

#[test]
fn a_shell_reads_every_word_back() {
    let texts: [&[u8]; 7] =
        [b"", b"a b", br#"it's "$HOME" `x` \ !1"#, b"~/*;#{a,b}", b"a\n'\x1b", b"\xff1", "=é".as_bytes()];
    let shell = Shell::new();
    for text in texts {
        let line = format!("printf '<%s>' {} | od -An -v -tu1", shell_word(OsStr::from_bytes(text)));
        let bytes: Vec<u8> = shell.out(&line).split_whitespace().map(|it| it.parse().unwrap()).collect();
        assert_eq!(bytes, [b"<", text, b">"].concat(), "{line}");
    }
}

#[test]
fn the_target_of_every_command_is_found() {
    for (path, command) in commands() {
        for (long, short) in [("bootstrap", "-b"), ("dir", "-d")] {
            let Some(flag) = flag(command, long) else { continue };
            let alone = clap::Arg::new(flag.get_id().clone()).value_parser(flag.get_value_parser().clone());
            let matches = clap::Command::new("klamm").arg(alone).get_matches_from(["klamm", "there"]);
            let expected = klamm_types::TargetFlags::default().with(short, "there");
            assert_eq!(klamm_cli_base::target_flags::of_arguments(&matches), expected, "{path}");
        }
    }
}

#[test]
fn a_pasted_command_changes_the_directory_that_was_named() {
    let mut shell = Shell::new();
    shell.variables.push(("KLAMM_DIR", "other".to_owned()));
    shell.variables.push(("D", "anna's $5 logs!".to_owned()));
    shell.out(r#"klamm topics create t; klamm topics create t -d "$D""#);
    let delayed = r#"echo x | klamm produce t --delay 1m -d "$D""#;
    shell.out(suggested(&shell.run(delayed).failed(1))[0]);
    shell.out(delayed);
    shell.run("echo x | klamm produce t --delay 1m").failed(1);
}

#[test]
fn each_remedy_for_a_corrupt_batch_can_be_pasted() {
    let shell = Shell::new();
    shell.out("for word in one two six; do echo $word | klamm produce t -d=-x; done; cp -a ./-x COPY");
    shell.out("LC_ALL=C sed -i s/two/twx/ ./-x/t-0/*.log");
    let error = shell.run("klamm consume t -e -d=-x").failed(3);
    let [from_copy, repair, intact, next] = suggested(&error)[..] else { panic!("{error}") };
    assert_eq!(shell.run(intact).out, "one\nsix\n");
    assert_eq!(shell.out(&format!("{next} -e")), "six");
    assert!(!shell.run("cp ./-x/t-0/*0.log copy.log; klamm consume ./copy.log").failed(3).contains(" -d "));
    shell.out(&format!("{repair}; klamm verify ./-x"));
    assert!(shell.out(from_copy).contains("restored from COPY"));
}

#[test]
fn a_suggestion_keeps_the_cluster_and_its_file_but_no_property() {
    let broker = Server::start(&[]);
    let address = broker.address();
    let shell = Shell::new();
    shell.out(&format!("echo client.id=a > 'my file'; echo bootstrap.servers={address} > cluster"));
    for (line, target) in [
        (
            format!("klamm count t -b {address} -F 'my file' -X sasl.password=secret"),
            format!("-b {address} -F \"my file\""),
        ),
        (format!("KLAMM_BOOTSTRAP={address} klamm offsets get t"), format!("-b {address}")),
        ("klamm topics describe t -F cluster".to_owned(), "-F cluster".to_owned()),
        ("klamm get t k -F <(cat cluster)".to_owned(), format!("-b {address}")),
    ] {
        assert_eq!(suggested(&shell.run(&line).failed(1)), [format!("klamm topics list {target}")]);
    }
}
