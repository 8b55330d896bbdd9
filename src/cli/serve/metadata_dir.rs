//! `-d` together with `--set metadata.log.dir`.

use std::path::{Path, PathBuf};

use klamm_config::Layers;
use klamm_types::METADATA_TOPIC;

const KEY: &str = "metadata.log.dir";

/// Ignores the setting if the first `-d` has a metadata log: released versions ignored it beside `-d`, and such a
/// command line must keep working. If it is another path to one of the `-d` directories, it is replaced by that
/// directory's path.
pub(super) fn reconcile(layers: &mut Layers) {
    let Layers { dirs, flags, .. } = layers;
    let (Some(first), Some((_, requested))) = (dirs.first(), flags.iter_mut().rfind(|(name, _)| name == KEY))
    else {
        return;
    };
    let location = resolved(Path::new(requested));
    if let Some(same) = dirs.iter().find(|dir| resolved(dir) == location) {
        *requested = same.display().to_string();
    }
    let log = first.join(format!("{METADATA_TOPIC}-0"));
    if resolved(first) != location && log.is_dir() {
        tracing::warn!(
            "{KEY}={requested} is ignored: the metadata log is {}, and stays there. Remove the setting",
            log.display()
        );
        flags.retain(|(name, _)| name != KEY);
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}
