//! `-d` together with `--set metadata.log.dir`.

use std::path::{Path, PathBuf};

use klamm_config::Layers;

const KEY: &str = "metadata.log.dir";

/// If the setting is another path to one of the `-d` directories, it is replaced by that directory's path.
pub(super) fn reconcile(layers: &mut Layers) {
    let Layers { dirs, flags, .. } = layers;
    let Some((_, requested)) = flags.iter_mut().rfind(|(name, _)| name == KEY) else { return };
    let location = resolved(Path::new(requested));
    if let Some(same) = dirs.iter().find(|dir| resolved(dir) == location) {
        *requested = same.display().to_string();
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}
