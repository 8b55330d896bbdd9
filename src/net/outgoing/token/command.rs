//! Runs a command that prints a bearer token.

use std::process::{Command, Output, Stdio};

use klamm_security::Secret;
use klamm_security::oauthbearer::IssuedToken;

use crate::credential_program;

/// How much of the last line of its stderr a message shows.
const SHOWN_CHARACTERS_MAX: usize = 300;

/// A shell that traces its commands, or takes the token for one, prints it.
fn without_token(word: &str) -> &str {
    const TOKEN_CHARACTERS_MIN: usize = 20;
    let mut parts = word.split(|it: char| !it.is_ascii_alphanumeric() && !"-_+".contains(it));
    let is_token =
        |part: &str| part.len() >= TOKEN_CHARACTERS_MIN && part.contains(|it: char| it.is_ascii_digit());
    if parts.any(is_token) { "[hidden]" } else { word }
}

pub(super) fn run(line: &Secret) -> Result<Secret, String> {
    let mut command = Command::new("/bin/sh");
    let output = credential_program::run(command.args(["-c", line.reveal()]).stderr(Stdio::piped()));
    let Output { status, stdout, stderr } = output.map_err(|why| format!("the token command {why}"))?;
    if !status.success() {
        let stderr = String::from_utf8_lossy(&stderr);
        let last = stderr.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no message");
        let last = last.split(' ').map(without_token).collect::<Vec<_>>().join(" ");
        let shown: String = last.chars().filter(|it| !it.is_control()).take(SHOWN_CHARACTERS_MAX).collect();
        return Err(format!("the token command failed ({status}): {shown}"));
    }
    IssuedToken::of_text(&stdout).map(|issued| issued.token).ok_or_else(|| {
        "the token command printed no token: it must print one word, or JSON with access_token".to_owned()
    })
}
