//! Connects `-d DIR` to the embedded broker of `klamm_node`.

use anyhow::Context as _;
use klamm_cli_base::embedded::{Embedded, Purpose, StartOptions, Unavailable};
use klamm_cli_base::output::{hint, warn_directly};
use klamm_cli_base::preview::is_preview;
use klamm_cli_base::process::begin_heaps_with_room;
use klamm_directory::writing::{check_path, reject_zookeeper_mode};
use klamm_node::embedded::{self, EmbeddedBroker, EmbeddedError, Outcome, release_directories_on_suspension};
use klamm_storage::checkpoint::RECOVERY_POINT_FILE;
use klamm_types::Boxed;

/// The lines of about a hundred logs. With fewer, larger heaps would only cost huge pages.
const MANY_LOGS_CHECKPOINT_BYTES: u64 = 1 << 10;

/// The function that [`klamm_cli_base::embedded::install`] is given.
pub(crate) fn start(options: StartOptions) -> Boxed<'static, anyhow::Result<Embedded>> {
    Box::pin(async move {
        let StartOptions { dir, purpose, timeout, keeps_waiting, listen } = options;
        // The command reports a full disk itself.
        klamm_observe::log_to_stderr("warn,klamm_storage::room=off");
        reject_zookeeper_mode(std::slice::from_ref(&dir))?;
        check_path(&dir)?.into_iter().for_each(warn_directly);
        if is_preview() {
            klamm_observe::prefix_messages("the real command would log: ");
        } else if !dir.exists() {
            hint(format_args!("creating the log directory {}", dir.display()));
        }
        if dir.join(RECOVERY_POINT_FILE).metadata().is_ok_and(|it| it.len() > MANY_LOGS_CHECKPOINT_BYTES) {
            // The broker holds the metadata of every partition.
            begin_heaps_with_room();
        }
        let (broker, address) = if listen {
            let (broker, address) = EmbeddedBroker::listening(&dir, timeout).await?;
            (broker, Some(address))
        } else {
            release_directories_on_suspension().context("cannot handle SIGTSTP")?;
            let broker =
                EmbeddedBroker::start(&dir, timeout, purpose_of_broker(purpose)).await.map_err(|error| {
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
        let stop = move |is_rejected: bool| -> Boxed<'static, anyhow::Result<()>> {
            let outcome = if is_rejected { Outcome::Rejected } else { Outcome::Accepted };
            Box::pin(async move { Ok(broker.stop(outcome).await?) })
        };
        Ok(Embedded { bootstrap, clock, address, stop: Box::new(stop) })
    })
}

/// A preview gets no other broker, whatever it asks for.
fn purpose_of_broker(purpose: Purpose) -> embedded::Purpose {
    match purpose {
        _ if is_preview() => embedded::Purpose::Preview,
        Purpose::Writing => embedded::Purpose::Writing,
        Purpose::Changing => embedded::Purpose::Changing,
        Purpose::Reading => embedded::Purpose::Reading,
    }
}
