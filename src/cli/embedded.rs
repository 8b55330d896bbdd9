//! Connects `-d DIR` to the embedded broker of `klamm_node`, and checks what the flag names.

use std::path::Path;

use anyhow::Context as _;
use klamm_cli_base::embedded::{Embedded, Purpose, StartOptions, Unavailable};
use klamm_cli_base::output::{hint, warn_directly};
use klamm_directory::reject_partition_directory;
use klamm_node::embedded::{EmbeddedBroker, EmbeddedError, release_directories_on_suspension};
use klamm_storage::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE, SOCKET_FILE};
use klamm_types::Boxed;

/// The function that [`klamm_cli_base::embedded::install`] is given.
pub(crate) fn start(options: StartOptions) -> Boxed<'static, anyhow::Result<Embedded>> {
    Box::pin(async move {
        let StartOptions { dir, purpose, timeout, keeps_waiting, listen } = options;
        // The command reports a full disk itself.
        klamm_observe::log_to_stderr("warn,klamm_storage::room=off");
        check_dir_argument(&dir)?.into_iter().for_each(warn_directly);
        if !dir.exists() {
            hint(format_args!("creating the log directory {}", dir.display()));
        }
        let (broker, address) = if listen {
            let (broker, address) = EmbeddedBroker::listening(&dir, timeout).await?;
            (broker, Some(address))
        } else {
            release_directories_on_suspension().context("cannot handle SIGTSTP")?;
            let broker =
                EmbeddedBroker::start(&dir, timeout, purpose == Purpose::Reading).await.map_err(|error| {
                    match error {
                        EmbeddedError::Unresponsive { .. } => Unavailable(error.to_string()).into(),
                        error => anyhow::Error::from(error),
                    }
                })?;
            broker.keep_waiting_while(keeps_waiting);
            (broker, None)
        };
        let bootstrap = broker.bootstrap();
        let clock = broker.clock();
        Ok(Embedded { bootstrap, clock, address, stop: Box::pin(async { Ok(broker.stop().await?) }) })
    })
}

/// Checks the directory that `-d` names before anything is written there. Returns a warning.
pub(crate) fn check_dir_argument(dir: &Path) -> anyhow::Result<Option<String>> {
    klamm_cli_base::buckets::require_local(dir)?;
    klamm_cli_base::buckets::reject_download(dir)?;
    reject_partition_directory(dir)?;
    Ok(other_files_warning(dir))
}

/// For a log directory that is about to be created among unrelated files: `-d .` is easily typed.
fn other_files_warning(dir: &Path) -> Option<String> {
    let entries = dir.read_dir().ok()?;
    let mut others = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    // Another command may be formatting it just now.
    let is_ours = |name: &str| {
        [LOCK_FILE, SOCKET_FILE, "lost+found"].contains(&name) || name.starts_with(META_PROPERTIES_FILE)
    };
    let other = others.find(|name| !is_ours(name)).filter(|_| !dir.join(META_PROPERTIES_FILE).exists())?;
    Some(format!(
        "{} is not a log directory yet, and has other files such as {other}: topics will be stored among them. Give -d a \
         directory of its own",
        dir.display()
    ))
}
