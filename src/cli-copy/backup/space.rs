//! Lets a backup that follows its source wait while its disk is full.

use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::output::Output;
use klamm_copier::CopyError;
use klamm_types::{Clock, SystemClock};

use crate::copying::{first_signal, has_signal};

/// Only an attempt shows the room under a quota, and lets `--keep` free some. Each recovers the backup, so the pause doubles.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// An attempt that has lasted so long has had room.
const SUCCESS_TIME: Duration = Duration::from_secs(60);

pub(super) struct Wait {
    clock: Arc<dyn Clock>,
    /// When the last pause ended, and how long it was.
    last: Option<(Duration, Duration)>,
}

impl Default for Wait {
    fn default() -> Self {
        Self { clock: SystemClock::new(), last: None }
    }
}

impl Wait {
    /// Pauses if `error` is that of a full disk. Returns whether to copy again, which a signal prevents.
    pub(super) async fn for_space(
        &mut self,
        error: &anyhow::Error,
        output: &mut Output,
    ) -> anyhow::Result<bool> {
        let Some(CopyError::DiskFull { path, cause }) = error.downcast_ref() else { return Ok(false) };
        let mut signal = first_signal()?;
        if has_signal() {
            return Ok(false);
        }
        let pause = match self.last {
            Some((ended, pause)) if self.clock.elapsed() < ended + SUCCESS_TIME => (2 * pause).min(PAUSE_MAX),
            _ => {
                output.warn(format_args!(
                    "cannot write to {}: {cause}. The backup waits for space: make room, and it continues",
                    path.display()
                ));
                PAUSE_MIN
            }
        };
        tokio::select! {
            () = self.clock.wait(pause) => {}
            _ = signal.recv() => return Ok(false),
        }
        self.last = Some((self.clock.elapsed(), pause));
        Ok(true)
    }
}
