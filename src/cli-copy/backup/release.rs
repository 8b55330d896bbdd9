//! `klamm backup --release`: lets a broker expire and compact the records of a backup.

use std::path::Path;

use anyhow::Context as _;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_config::Hold;
use klamm_storage::backup::{MARKER_FILE, Marker, RELEASE_FILE, Stage};
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::disk::replace_file;
use klamm_storage::{Disk as _, RealDisk};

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
        let path = dir.join(RELEASE_FILE);
        replace_file(&*disk, &path, &[]).with_context(|| format!("cannot write {}", path.display()))?;
    } else {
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
