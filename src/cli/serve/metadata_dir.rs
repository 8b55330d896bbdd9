//! `-d` together with `--set metadata.log.dir`.

use std::path::{Path, PathBuf};

use klamm_config::Layers;
use klamm_storage::METADATA_TOPIC;

const KEY: &str = "metadata.log.dir";

/// Drops the setting where the first `-d` has a metadata log: released versions ignore it beside `-d`, and what they
/// have served with such a command line must still start. One of the `-d` under another path gets the path of the `-d`.
pub(super) fn settle(layers: &mut Layers) {
    let Layers { dirs, flags, .. } = layers;
    let (Some(first), Some((_, asked))) = (dirs.first(), flags.iter_mut().rfind(|(name, _)| name == KEY))
    else {
        return;
    };
    let place = resolved(Path::new(asked));
    if let Some(same) = dirs.iter().find(|dir| resolved(dir) == place) {
        *asked = same.display().to_string();
    }
    let log = first.join(format!("{METADATA_TOPIC}-0"));
    if resolved(first) != place && log.is_dir() {
        tracing::warn!(
            "{KEY}={asked} is ignored: the metadata log is {}, and stays there. Leave the setting out",
            log.display()
        );
        flags.retain(|(name, _)| name != KEY);
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}
