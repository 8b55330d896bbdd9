//! Root in another user's directory: links lead it only where that user could go.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, lchown, symlink};

use super::access::{SERVICE, of_service};
use super::*;
use crate::support::{Process, run, run_with_input};

const SECRET: &str = "only for root\n";

/// A directory of root with one file. Root's group may write both, which must not help either.
fn of_root(dir: &Dir) -> (PathBuf, PathBuf) {
    let directory = dir.above.path().join("root");
    let file = directory.join("secret");
    fs::create_dir(&directory).unwrap();
    fs::write(&file, SECRET).unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o775)).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o660)).unwrap();
    (directory, file)
}

#[track_caller]
fn assert_untouched(directory: &Path, case: &str) {
    let found = entries(directory);
    let [(path, file)] = &found[..] else { panic!("{case}: {found:?}") };
    assert_eq!((file.uid(), file.mode() & 0o777), (0, 0o660), "{case}");
    assert_eq!(fs::read_to_string(path).unwrap(), SECRET, "{case}");
}

fn link_as_owner(target: &Path, link: &Path) {
    let _ = fs::remove_file(link);
    symlink(target, link).unwrap();
    lchown(link, Some(SERVICE), Some(SERVICE)).unwrap();
}

#[test]
fn root_writes_no_file_through_a_symbolic_or_hard_link() {
    let Some((template, _)) = of_service() else { return };
    template.output_of("produce a", "x\n");
    let (directory, secret) = of_root(&template);
    let segment = format!("a-0/{FIRST_SEGMENT}");
    let cases = [
        ("recovery-point-offset-checkpoint.tmp", "produce a"),
        (".kafka_cleanshutdown.tmp", "topics create b"),
        ("replication-offset-checkpoint.tmp", "consume a -g g -e"),
        (".lock", "produce a"),
        (&segment, "produce a"),
        (&segment, "verify --repair"),
        ("a-0/00000000000000000000.index", "verify --repair"),
    ];
    let links: [fn(&Path, &Path); 2] = [link_as_owner, |target, link| {
        let _ = fs::remove_file(link);
        fs::hard_link(target, link).unwrap();
    }];
    for (name, line) in cases {
        for link in links {
            let dir = Dir::new();
            run(Command::new("cp").arg("-a").args([&template.path, &dir.path])).succeeded();
            link(&secret, &dir.path.join(name));
            let output = dir.run(line, "y\n");
            assert_untouched(&directory, &format!("{name}, {line}: {output:?}"));
            let is_copy = |path: &Path| {
                path.extension().is_some_and(|it| it == "kept")
                    && fs::read(path).unwrap() == SECRET.as_bytes()
            };
            assert!(
                !entries(&dir.path).iter().any(|(path, file)| file.uid() != 0 && is_copy(path)),
                "{name}, {line}"
            );
        }
    }
}

#[test]
fn root_creates_nothing_through_a_linked_directory_and_gives_the_reason() {
    let Some((dir, _)) = of_service() else { return };
    dir.output_of("produce a", "x\n");
    let (directory, _) = of_root(&dir);
    fs::remove_dir_all(dir.path.join("a-0")).unwrap();
    link_as_owner(&directory, &dir.path.join("a-0"));
    let message = dir.run("produce a", "y\n").failed(1);
    assert!(message.contains(&format!("a-0 is a link that uid {SERVICE} controls")), "{message}");
    assert_untouched(&directory, "a partition");

    let link = dir.above.path().join("link");
    link_as_owner(&directory, &link);
    for path in [link.join("below"), link] {
        for line in ["produce a", "serve --listen 127.0.0.1:0", "serve --listen 127.0.0.1:0 --tls"] {
            let message = dir.run(&format!("{line} -d {}", path.display()), "y\n").failed(1);
            assert!(message.contains("link is a link"), "{line}: {message}");
            assert_untouched(&directory, line);
        }
    }
}

#[test]
fn serve_writes_neither_its_audit_log_nor_client_files_through_a_link() {
    let Some((dir, _)) = of_service() else { return };
    let (directory, secret) = of_root(&dir);
    let audit = dir.path.join("audit.json");
    link_as_owner(&secret, &audit);
    dir.run(&format!("serve --listen 127.0.0.1:0 --audit-log {}", audit.display()), "").failed(1);
    link_as_owner(&secret, &dir.path.join("client.properties"));
    dir.run("serve --listen 127.0.0.1:0 --user anna", "").failed(1);
    assert!(dir.path.join("client.properties").is_symlink(), "its lines were copied for the owner");
    assert_untouched(&directory, "serve");
}

#[test]
fn root_writes_neither_a_cursor_nor_a_backup_through_a_link() {
    let Some((dir, _)) = of_service() else { return };
    dir.output_of("produce a", "x\n");
    let (directory, secret) = of_root(&dir);
    fs::remove_file(&secret).unwrap();
    let link = dir.above.path().join("link");
    for (target, line) in [(&secret, "consume a -e --cursor"), (&directory, "backup")] {
        link_as_owner(target, &link);
        dir.run(&format!("{line} {}", link.display()), "").failed(1);
        assert_eq!(
            (entries(&directory).len(), directory.metadata().unwrap().mode() & 0o777),
            (0, 0o775),
            "{line}"
        );
    }
}

#[test]
fn root_passes_no_file_of_its_own_to_the_owners_socket() {
    let Some((dir, as_user)) = of_service() else { return };
    let mut holder = Process::start(&mut as_user(&dir, SERVICE, "produce a --report"));
    send(&mut holder, "first");
    let (_, secret) = of_root(&dir);
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    let lock = dir.path.join(".lock");
    link_as_owner(&secret, &lock);
    assert!(dir.run("produce a", "linked\n").failed(1).contains(".lock is a link"));
    fs::rename(&secret, &lock).unwrap();
    assert!(dir.run("produce a", "renamed\n").failed(1).contains("the process at its socket"));
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), "first\n");
}

#[test]
fn root_follows_the_owners_links_to_other_disks_and_still_uses_its_own_files() {
    let Some((dir, as_user)) = of_service() else { return };
    dir.output_of("produce a", "first\n");
    dir.output_of("produce copied", "first\n");
    run(Command::new("chown").args(["-R", "0:0"]).arg(dir.path.join("copied-0"))).succeeded();
    let disk = dir.above.path().join("disk");
    fs::create_dir(&disk).unwrap();
    chown(&disk, Some(SERVICE), Some(SERVICE)).unwrap();
    fs::rename(dir.path.join("a-0"), disk.join("a-0")).unwrap();
    link_as_owner(&disk.join("a-0"), &dir.path.join("a-0"));
    link_as_owner(&dir.path, &disk.join("link"));

    let (_, secret) = of_root(&dir);
    dir.output_of(&format!("produce a {} -d {}", secret.display(), disk.join("link").display()), "");
    dir.output_of("produce copied", "second\n");
    dir.output_of("topics delete copied --execute", "");
    run_with_input(&mut as_user(&dir, SERVICE, "produce a"), "owner\n").succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), format!("first\n{SECRET}owner\n"));
    assert!(entries(&disk).iter().all(|(_, file)| file.uid() == SERVICE));
}

#[test]
fn root_copies_no_records_of_its_own_through_a_link_in_a_users_backup() {
    let Some((dir, _)) = of_service() else { return };
    let above = dir.above.path();
    let shell = |line: &str| {
        let script =
            format!("klamm() {{ '{}' \"$@\"; }}; d='{}'; {line}", crate::support::KLAMM, dir.path.display());
        run(Command::new("bash").current_dir(above).args(["-c", &script]))
    };
    shell(&format!(
        "echo own | klamm produce t -d $d && echo secret | klamm produce t -d vault && chmod 700 vault && \
         klamm backup own -d $d && cp -a own safe && mkdir new && chown -R {SERVICE}:{SERVICE} safe new && rm -r $d/t-0"
    ))
    .succeeded();
    link_as_owner(&above.join("vault/t-0").join(FIRST_SEGMENT), &above.join("safe/t-0").join(FIRST_SEGMENT));
    link_as_owner(&above.join("vault"), &above.join("linked"));
    for line in [
        "restore safe -d new --execute",
        "restore linked -d new --execute",
        "verify --repair $d --from safe",
        "verify --repair $d --from safe/t-0",
    ] {
        let output = shell(&format!("klamm {line}"));
        let has_reason = output.err.contains("is a link") || line.ends_with("t-0");
        assert!(output.code != Some(0) && has_reason, "{line}: {output:?}");
        assert_eq!(shell("grep -rl secret new $d").out, "", "{line}");
    }
    shell("klamm verify --repair $d --from own").succeeded();
    assert_eq!(dir.output_of("consume t -e", ""), "own\n");
}
