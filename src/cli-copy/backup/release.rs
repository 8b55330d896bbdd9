//! `klamm backup --release`: lets a broker expire and compact the records of a backup.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::embedded::{Embedded, Purpose};
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_client::{ClientOptions, Cluster};
use klamm_config::Hold;
use klamm_copier::cluster_target::groups;
use klamm_copier::directory_target::DirectoryTarget;
use klamm_copier::{Notice, Selection};
use klamm_log_reader::backup::Backup;
use klamm_storage::backup::{MARKER_FILE, Marker, RELEASE_FILE, Stage};
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::disk::replace_file;
use klamm_storage::{Disk, RealDisk};
use klamm_types::{Clock as _, SystemClock};

use super::privacy;
use crate::copying;

const BROKER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn run(dir: &Path, output: &mut Output) -> anyhow::Result<Exit> {
    klamm_cli_base::buckets::require_local(dir)?;
    let disk = RealDisk::new();
    let read = || -> anyhow::Result<Marker> {
        Marker::read(&*disk, dir)?
            .with_context(|| format!("{} is not a backup: it has no {MARKER_FILE}", dir.display()))
    };
    // A node that has joined a served backup has no marker.
    let has_joined = || {
        let directory = open_directory(dir, output);
        directory.is_ok_and(|it| it.image().is_some_and(|image| image.promises().hold() != Hold::None))
    };
    if Marker::read(&*disk, dir)?.is_none() && has_joined() {
        warn_unless_renewed(renew_in_broker(dir), output);
        let path = dir.join(RELEASE_FILE);
        replace_file(&*disk, &path, &[]).with_context(|| format!("cannot write {}", path.display()))?;
    } else {
        warn_unless_renewed(renew_offsets(dir, &read()?), output);
        // The broker of a served backup holds the lock, but no longer writes the marker.
        let _lock = (read()?.stage != Stage::Served).then(|| disk.lock(&dir.join(LOCK_FILE))).transpose()?;
        Marker { is_released: true, ..read()? }.write(&*disk, dir)?;
    }
    output.info(format_args!(
        "{} is released: its topics' retention and compaction apply when it is served, on all nodes of its cluster",
        dir.display()
    ));
    Ok(Exit::Done)
}

fn warn_unless_renewed(renewed: anyhow::Result<()>, output: &mut Output) {
    if let Err(error) = renewed {
        output.warn(Notice::OffsetsNotRenewed(in_one_line(&error)));
    }
}

/// Gives consumers the whole retention of their offsets to arrive, however old the backup is.
fn renew_offsets(dir: &Path, marker: &Marker) -> anyhow::Result<()> {
    let disk: Arc<dyn Disk> = privacy::disk();
    let Some(backup) = Backup::open(Arc::clone(&disk), dir)? else { return Ok(()) };
    if marker.is_released || backup.last_run()?.is_none_or(|run| run.groups.is_empty()) {
        return Ok(());
    }
    if !marker.is_unopened() {
        return renew_in_broker(dir);
    }
    let now_ms = SystemClock::new().now_ms();
    Ok(DirectoryTarget::renew_offsets(&disk, dir, &marker.source_cluster_id, now_ms)?)
}

fn renew_in_broker(dir: &Path) -> anyhow::Result<()> {
    copying::block_on(async {
        let embedded = Embedded::start(dir, Purpose::Reading, BROKER_TIMEOUT, true).await?;
        let options = ClientOptions { api_timeout: BROKER_TIMEOUT, ..ClientOptions::default() };
        let cluster = Cluster::connect(embedded.bootstrap.clone(), options).await?;
        let renewed = groups::renew_present(&cluster, Selection::default(), false).await;
        embedded.stop().await?;
        renewed?;
        Ok(Exit::Done)
    })?;
    Ok(())
}
