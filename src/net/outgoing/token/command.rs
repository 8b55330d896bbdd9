//! Runs a command that prints a bearer token.

use std::process::{Command, Output, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use klamm_security::Secret;
use klamm_security::oauthbearer::IssuedToken;
use klamm_types::print_duration;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const TIMEOUT: Duration = Duration::from_secs(60);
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
    // Stdin has the records of `produce`.
    command.args(["-c", line.reveal()]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().map_err(|error| format!("the token command cannot be started: {error}"))?;
    let pid = Pid::from_raw(child.id().cast_signed());
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || sender.send(child.wait_with_output()));
    let Ok(output) = ended.recv_timeout(TIMEOUT) else {
        let _ = kill(pid, Signal::SIGKILL);
        return Err(format!("the token command did not end within {}", print_duration(TIMEOUT)));
    };
    let Output { status, stdout, stderr } = output.map_err(|error| format!("the token command: {error}"))?;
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
