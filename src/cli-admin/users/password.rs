//! Reads a new password from a file, a pipe or a prompt. It is never an argument, because other local users can see
//! those.

use std::io::{self, BufRead as _, IsTerminal as _};
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::text_file;
use klamm_client::files::ClientLogin;
use klamm_observe::streams::write_stderr;
use klamm_security::Secret;
use klamm_types::random;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

use super::client_files::Planned;

/// `#[command(flatten)] password: Source`
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Source {
    /// Read the password from the first line of a file; - is standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// Generate a random password, which only the client files will contain
    #[arg(long, conflicts_with = "password_file", requires = "client_files")]
    generate: bool,

    /// Write client-USER.properties and librdkafka-USER.properties into DIR, with the user's credentials and this command's
    /// address and trusted certificates
    #[arg(long, value_name = "DIR")]
    client_files: Option<PathBuf>,
}

impl Source {
    /// The files for `--client-files`, if it is given.
    pub(super) fn plan_files(
        &self,
        user: &str,
        password: &Secret,
        connection: &Connection,
        output: &mut Output,
    ) -> anyhow::Result<Option<Planned>> {
        let login = ClientLogin { user: user.to_owned(), password: password.clone() };
        self.client_files.as_ref().map(|dir| Planned::new(dir, login, connection, output)).transpose()
    }

    /// `None` if the user interrupted the prompt.
    pub(super) fn read(&self, output: &mut Output) -> anyhow::Result<Option<Secret>> {
        if self.generate {
            return Ok(Some(Secret::generate(random::bytes())));
        }
        let text = match &self.password_file {
            Some(path) => text_file::read(path)?,
            None if io::stdin().is_terminal() => {
                let Some(first) = typed("Password: ")? else { return Ok(None) };
                let Some(second) = typed("Again: ")? else { return Ok(None) };
                if first != second {
                    return Err(usage("the passwords do not match"));
                }
                first
            }
            None => {
                output.flush_all()?;
                let mut line = String::new();
                io::stdin().lock().read_line(&mut line).context("cannot read the password")?;
                line
            }
        };
        let password = text.lines().next().unwrap_or_default();
        if password.is_empty() {
            bail!("the password is empty");
        }
        if let Some(warning) = text_file::password_warning(password) {
            output.warn(warning);
        }
        Ok(Some(Secret::new(password)))
    }
}

/// Ctrl-C, as a terminal sends it.
const INTERRUPT: u8 = 3;

/// Restores the terminal settings when dropped.
struct Restored(Termios);

impl Drop for Restored {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
    }
}

/// Reads a line without echo.
fn typed(prompt: &str) -> anyhow::Result<Option<String>> {
    let before = tcgetattr(io::stdin()).context("cannot prompt for a password on this terminal")?;
    let mut unseen = before.clone();
    unseen.local_modes -= LocalModes::ECHO;
    // Ctrl-C ends the line instead of the process, so that the terminal settings are restored.
    unseen.local_modes -= LocalModes::ISIG;
    unseen.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    let restored = Restored(before);
    tcsetattr(io::stdin(), OptionalActions::Flush, &unseen)?;
    write_stderr(prompt);
    let mut line = Vec::new();
    let mut stdin = io::stdin().lock();
    loop {
        let available = stdin.fill_buf()?;
        let end = available.iter().position(|byte| matches!(*byte, b'\n' | INTERRUPT));
        let taken = end.map_or(available.len(), |end| end + 1);
        line.extend_from_slice(&available[..taken]);
        let is_over = end.is_some() || available.is_empty();
        stdin.consume(taken);
        if is_over {
            break;
        }
    }
    drop(restored);
    write_stderr("\n");
    if line.pop_if(|last| *last == INTERRUPT).is_some() {
        return Ok(None);
    }
    let _ = line.pop_if(|last| *last == b'\n');
    Ok(Some(String::from_utf8(line).context("the password is not UTF-8")?))
}
