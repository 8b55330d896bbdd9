//! `--user NAME[=SOURCE]`: reads passwords. A password is never accepted on the command line, which other local users
//! can read.

use std::io;
use std::path::Path;

use anyhow::Context as _;
use klamm_cli_base::exit::{bad_file, usage};
use klamm_cli_base::text_file;
use klamm_client::files::ClientFiles;
use klamm_config::NODE_USER;
use klamm_security::Secret;

use super::BootstrapUser;

/// An invalid source is not echoed, because it may be a password.
pub(super) fn read(
    arguments: &[String],
    environment: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Vec<BootstrapUser>> {
    let mut users: Vec<BootstrapUser> = Vec::new();
    for argument in arguments {
        let (name, source) = match argument.split_once('=') {
            Some((name, source)) => (name, Some(source)),
            None => (argument.as_str(), None),
        };
        // The name also becomes part of file names.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '@' | '+');
        if name.is_empty() || !name.chars().all(is_plain) || name == NODE_USER {
            return Err(usage(format!(
                "--user {name:?}: use letters, digits and any of . _ - @ +; 'klamm users add' accepts any other name{}",
                if name == NODE_USER { ", and this one is reserved for the nodes" } else { "" }
            )));
        }
        if users.iter().any(|user| user.name == name) {
            return Err(usage(format!("--user {name} is given twice")));
        }
        let password = source.map(|source| password(name, source, &environment)).transpose()?;
        users.push(BootstrapUser { name: name.to_owned(), password });
    }
    Ok(users)
}

fn password(
    name: &str,
    source: &str,
    environment: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Secret> {
    let text = if source == "-" {
        let mut line = String::new();
        io::stdin().read_line(&mut line).context("cannot read a password from standard input")?;
        line
    } else if let Some(path) = source.strip_prefix("file:") {
        text_file::read(Path::new(path))?
    } else if let Some(variable) = source.strip_prefix("env:") {
        environment(variable).ok_or_else(|| usage(format!("--user {name}: {variable} is not set")))?
    } else {
        return Err(usage(format!(
            "--user {name}=…: others on this machine can read a command line. Give the password as file:PATH, \
            env:VARIABLE or - (standard input), or omit it to have one generated"
        )));
    };
    let password = text.lines().next().unwrap_or_default();
    if password.is_empty() {
        return Err(bad_file(format!("--user {name}: the password is empty")));
    }
    if !ClientFiles::can_hold(password) {
        return Err(bad_file(format!(
            "--user {name}: the password begins or ends with white space, or contains a backslash or a control character, so clients would read \
            a different one from their files"
        )));
    }
    Ok(Secret::new(password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_comes_from_anywhere_but_the_command_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "of a file\r\nand more\n").unwrap();
        let environment = |name: &str| (name == "BERTS").then(|| "of the environment".to_owned());
        let read = |arguments: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(|it| (*it).to_owned()).collect();
            read(&arguments, environment).map_err(|error| error.to_string())
        };
        let users =
            read(&["anna", "bert=env:BERTS", &format!("c@d=file:{}", file.path().display())]).unwrap();
        let users: Vec<_> =
            users.iter().map(|it| (it.name.as_str(), it.password.as_ref().map(Secret::reveal))).collect();
        assert_eq!(users, [("anna", None), ("bert", Some("of the environment")), ("c@d", Some("of a file"))]);
        for (arguments, word) in [
            (&["anna=sesame"][..], "file:PATH"),
            (&["anna", "anna"], "twice"),
            (&["anna=env:NOBODYS"], "NOBODYS is not set"),
            (&["../anna"], "letters"),
            (&[""], "letters"),
            (&["klamm-node"], "reserved for the nodes"),
        ] {
            let message = read(arguments).unwrap_err();
            assert!(message.contains(word) && !message.contains("sesame"), "{message}");
        }
    }
}
