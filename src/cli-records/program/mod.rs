//! Runs the user's command once. Its input is complete before it starts, and its output is streamed.
//!
//! The command runs in its own process group, so that its children are terminated with it. One thread writes its input;
//! another reads its output and waits for it to exit.

mod delimiters;
mod input;

use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

pub(crate) use delimiters::delimiters;
pub(crate) use input::Input;
use klamm_storage::disk::restore_open_files_limit;
use klamm_types::Clock;
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::sync::mpsc;

/// The size of one read of the output, and the number of chunks that can be queued.
const PIECE_BYTES: usize = 64 << 10;
const WAITING_MAX: usize = 16;
/// The default size of a pipe on Linux, and the default limit for unprivileged processes.
const PIPE_BYTES_MIN: i32 = 64 << 10;
const PIPE_BYTES_MAX: i32 = 1 << 20;
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
const GROUP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Environment variables that describe the command's input.
pub(crate) type Variables = [(&'static str, String)];

#[derive(Debug)]
pub(crate) enum CommandEvent {
    Output(Vec<u8>),
    /// The command has exited and its output is complete.
    Ended(io::Result<ExitStatus>),
}

/// A running command. Dropping it kills the process group.
pub(crate) struct Running {
    event: mpsc::Receiver<CommandEvent>,
    group: Pid,
    has_ended: bool,
}

impl Running {
    pub(crate) fn start(words: &[OsString], input: Vec<u8>, variables: &Variables) -> io::Result<Self> {
        let variables = variables.iter().map(|(name, value)| (name, value));
        Self::spawn(command(words)?.envs(variables).stdout(Stdio::piped()), input)
    }

    /// Starts `command`. Its output is reported only if its stdout is piped.
    pub(crate) fn spawn(command: &mut Command, input: Vec<u8>) -> io::Result<Self> {
        // What is in the pipe already reaches the command even if this process is killed at once.
        let (reader, mut writer) = io::pipe()?;
        let wanted = i32::try_from(input.len()).unwrap_or(i32::MAX).min(PIPE_BYTES_MAX);
        let room = fcntl(&writer, FcntlArg::F_SETPIPE_SZ(wanted.max(PIPE_BYTES_MIN)))
            .or_else(|_| fcntl(&writer, FcntlArg::F_GETPIPE_SZ))?;
        let written = input.len().min(usize::try_from(room).unwrap_or(0));
        writer.write_all(&input[..written])?;
        let spawned = command.stdin(reader).process_group(0).spawn();
        // With the reading end open here too, a write would not notice that the command has ended.
        command.stdin(Stdio::null());
        let child = spawned?;
        let group = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
        let (sender, event) = mpsc::channel(WAITING_MAX);
        if written < input.len() {
            // A command need not read all its input, and only its exit code matters.
            thread::spawn(move || writer.write_all(&input[written..]));
        }
        thread::spawn(move || listen(child, &sender));
        Ok(Self { event, group, has_ended: false })
    }

    /// The next event. [`CommandEvent::Ended`] is the last.
    pub(crate) async fn next(&mut self) -> CommandEvent {
        let event = self.event.recv().await;
        let event = event.unwrap_or_else(|| {
            CommandEvent::Ended(Err(io::Error::other("the thread waiting for the command exited")))
        });
        self.has_ended |= matches!(event, CommandEvent::Ended(_));
        event
    }

    /// Sends SIGTERM to the process group, then SIGKILL to what is left of it after the grace period.
    pub(crate) async fn stop(mut self, clock: &Arc<dyn Clock>) {
        self.signal(Signal::SIGTERM);
        let deadline = clock.elapsed() + GRACE;
        let all_ended = async {
            while !self.has_ended {
                self.next().await;
            }
            // Only their parent can wait for the other processes.
            while killpg(self.group, None).is_ok() {
                clock.wait(GROUP_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = all_ended => {}
            () = clock.wait_until(deadline) => self.signal(Signal::SIGKILL),
        }
    }

    fn signal(&self, signal: Signal) {
        // This fails harmlessly if the command has just exited.
        let _ = killpg(self.group, signal);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.has_ended {
            self.signal(Signal::SIGKILL);
        }
    }
}

pub(crate) fn command(words: &[OsString]) -> io::Result<Command> {
    let Some((program, arguments)) = words.split_first() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "no command was given"));
    };
    let mut command = Command::new(program);
    command.args(arguments);
    restore_open_files_limit(&mut command);
    Ok(command)
}

fn listen(mut child: Child, sender: &mpsc::Sender<CommandEvent>) {
    if let Some(mut stdout) = child.stdout.take() {
        loop {
            let mut piece = vec![0; PIECE_BYTES];
            match stdout.read(&mut piece) {
                Ok(0) => break,
                Ok(count) => {
                    piece.truncate(count);
                    // A stopped command has no receiver, but must still be reaped.
                    let _ = sender.blocking_send(CommandEvent::Output(piece));
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break,
            }
        }
    }
    let _ = sender.blocking_send(CommandEvent::Ended(child.wait()));
}

/// Describes how a command failed; `None` if it succeeded.
pub(crate) fn failure_message(status: ExitStatus) -> Option<String> {
    match (status.code(), status.signal()) {
        (Some(0), _) => None,
        (Some(code), _) => Some(format!("exited with code {code}")),
        (None, signal) => {
            let name = signal.and_then(|number| Signal::try_from(number).ok());
            Some(name.map_or_else(|| "was killed".to_owned(), |name| format!("was killed by {name}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;

    use super::*;

    async fn run(script: &str, input: &[u8]) -> (Vec<u8>, Option<String>) {
        let words = ["sh", "-c", script].map(OsString::from);
        let variables = [("KLAMM_PARTITION", "7".to_owned())];
        let mut running = Running::start(&words, input.to_vec(), &variables).unwrap();
        let mut output = Vec::new();
        loop {
            match running.next().await {
                CommandEvent::Output(piece) => output.extend(piece),
                CommandEvent::Ended(status) => return (output, failure_message(status.unwrap())),
            }
        }
    }

    #[tokio::test]
    async fn a_command_gets_its_input_and_gives_its_output_and_its_verdict() {
        assert_eq!(run("tr a-z A-Z; echo $KLAMM_PARTITION", b"abc\n").await, (b"ABC\n7\n".to_vec(), None));
        assert_eq!(run("exit 3", &[0; 1 << 20]).await, (Vec::new(), Some("exited with code 3".into())));
        assert_eq!(run("kill -9 $$", b"").await, (Vec::new(), Some("was killed by SIGKILL".into())));
        let large = vec![b'x'; 5 << 20];
        assert_eq!(run("cat", &large).await, (large, None));
        assert!(Running::start(&["/no/such/command".into()], Vec::new(), &[]).is_err());
    }

    #[tokio::test]
    async fn the_children_of_a_command_end_with_it() {
        let words = ["sh", "-c", "sleep 1000 | sleep 1000"].map(OsString::from);
        let running = Running::start(&words, Vec::new(), &[]).unwrap();
        let group = running.group;
        let clock: Arc<dyn Clock> = SystemClock::new();
        running.stop(&clock).await;
        let deadline = clock.elapsed() + Duration::from_secs(30);
        while killpg(group, None).is_ok() {
            assert!(clock.elapsed() < deadline);
            clock.wait(Duration::from_millis(5)).await;
        }
    }
}
