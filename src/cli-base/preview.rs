//! A preview is a process that has given up changing directories and clusters, whatever its command goes on to do.

use klamm_client::Cluster;
use klamm_client::preview::forbid_changes;
use klamm_storage::disk::{are_writes_forbidden, check_write_access, forbid_writes};

use crate::args::{Connection, Target};
use crate::exit::Exit;
use crate::output::Output;

/// Makes this process a preview, for good. Its disks refuse to write, its later connections refuse requests for changes, and
/// the broker of `-d` changes nothing.
pub fn begin() {
    forbid_writes();
    forbid_changes();
}

pub fn is_preview() -> bool {
    are_writes_forbidden()
}

impl Connection {
    /// Ends a preview that has only read the files of `-d`, with `exit`. Fails as the real command would if no broker can
    /// use that directory.
    pub fn confirm_preview(&self, exit: Exit, output: &mut Output) -> anyhow::Result<Exit> {
        self.confirm_preview_with(exit, output, async |_, _| Ok(Exit::Done))
    }

    /// Like [`Self::confirm_preview`], and lets `check` ask the directory's broker what the files do not tell.
    pub fn confirm_preview_with<F>(&self, exit: Exit, output: &mut Output, check: F) -> anyhow::Result<Exit>
    where
        F: AsyncFnOnce(Cluster, &mut Output) -> anyhow::Result<Exit>,
    {
        assert!(is_preview(), "the broker would write");
        let Target::Dir(dir) = self.target()? else { return Ok(exit) };
        if output.verdict(exit) != Exit::Done {
            return Ok(exit);
        }
        // The user may be looking first, and then use sudo.
        if let Err(error) = check_write_access(&dir) {
            output.warn(format_args!("the real command needs write access to {}: {error}", dir.display()));
            return Ok(exit);
        }
        // Of all that the broker would log, only a loss of records matters here.
        klamm_observe::log_to_stderr("error,klamm_storage::room=off");
        self.for_writing(output, check)
    }
}
