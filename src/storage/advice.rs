//! Chooses the commands that a message about damage advises.
//!
//! No advice may lose a record that some copy has. So a repair from a copy comes first, nothing is deleted, and no file is
//! copied over another: a backup's segment has the same name as the damaged one, but may end earlier.

use std::path::{Path, PathBuf};

use klamm_types::{METADATA_TOPIC, Suggestion, shell_word, suggest};

use crate::options::LogOptions;
use crate::rescue;
use crate::situation::Situation;

/// What is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Loss {
    /// A crash or compaction may explain what was seen.
    Possible,
    /// Files that can be rebuilt from the others.
    Files,
    /// Batches or segments.
    Records,
    /// Batches that recovery or a repair has already replaced, so that only a copy can help.
    Replaced,
    /// Whole partition directories.
    Partitions,
    /// The metadata log, or anything else that no repair mends.
    Unrepairable,
}

impl Loss {
    /// For batches that are lost from the log in `folder`. Empty ones cannot stand for those of the metadata log.
    pub fn of_batches_in(folder: &Path) -> Self {
        if folder.ends_with(format!("{METADATA_TOPIC}-0")) { Self::Unrepairable } else { Self::Records }
    }
}

/// What the log directory is to the damaged partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Role {
    /// It has their only replica. Also for a caller that cannot tell, because the advised repair finds that out itself.
    #[default]
    Standalone,
    /// It has their only replica, and a tier has their older records.
    Tiered,
    Replica {
        is_tiered: bool,
    },
    /// The node's metadata log is on another disk, which was not named.
    OneOfSeveralDisks,
}

impl Role {
    pub fn of(is_replicated: bool, is_tiered: bool) -> Self {
        match (is_replicated, is_tiered) {
            (true, _) => Self::Replica { is_tiered },
            (false, true) => Self::Tiered,
            (false, false) => Self::Standalone,
        }
    }
}

impl From<Situation> for Role {
    fn from(situation: Situation) -> Self {
        Self::of(situation.assignment().is_replicated(), situation.is_tiered())
    }
}

/// Where damage is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Place {
    pub role: Role,
    /// The log directories of the node, as far as they are known.
    pub dirs: Vec<PathBuf>,
    /// The damaged partition directories.
    pub folders: Vec<PathBuf>,
}

impl Place {
    pub fn of_partition(folder: &Path, role: Role) -> Self {
        Self { role, dirs: vec![log_directory_of(folder).to_owned()], folders: vec![folder.to_owned()] }
    }

    pub(crate) fn of_log(folder: &Path, options: &LogOptions) -> Self {
        Self::of_partition(folder, Role::from(options.situation(folder)))
    }

    /// For a log directory that the caller reaches only through its broker.
    pub fn unknown() -> Self {
        Self { dirs: vec![PathBuf::from("DIR")], ..Self::default() }
    }

    fn repair(&self, flags: &[&str]) -> Suggestion {
        let others = (self.role == Role::OneOfSeveralDisks).then_some(Path::new("DIR"));
        let dirs = self.dirs.iter().map(PathBuf::as_path).chain(others);
        suggest!("verify --repair").with_arguments(dirs.map(Path::display)).with_flags(flags).without_target()
    }

    fn repair_from_copy(&self) -> Suggestion {
        self.repair(&["--from", "COPY"])
    }

    /// A shell command. `mv` refuses to replace a folder that was moved there earlier.
    fn move_aside(&self) -> String {
        let first = self.folders.first().map_or(Path::new("."), |folder| log_directory_of(folder));
        let aside = shell_word(rescue::beside(first, "damaged"));
        let folders: Vec<String> = self.folders.iter().map(shell_word).collect();
        format!("'mkdir -p {aside} && mv {} {aside}'", folders.join(" "))
    }
}

fn log_directory_of(folder: &Path) -> &Path {
    folder.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// One or more sentences, of which the first begins with a command.
pub fn advice(loss: Loss, place: &Place) -> String {
    let is_bucket = place.dirs.iter().any(|dir| dir.to_string_lossy().contains("://"));
    let text = match (loss, place.role) {
        (Loss::Possible, _) => {
            let verify = suggest!("verify").with_arguments(place.dirs.iter().map(|dir| dir.display()));
            return format!("{} checks every file", verify.without_target());
        }
        _ if is_bucket => {
            let restore = suggest!("restore BUCKET -d DIR --execute --partial");
            return format!("{restore} copies the intact records; nothing is repaired in a bucket");
        }
        (Loss::Unrepairable, _) => return for_unrepairable(place),
        (Loss::Files, _) => {
            format!("{} keeps every intact batch, and saves what it removes", place.repair(&[]))
        }
        (_, Role::Replica { is_tiered }) => for_replica(loss, place, is_tiered),
        (Loss::Partitions, _) => {
            format!("{}. Without a copy, {} continues without them", from_copy(place), place.repair(&[]))
        }
        (Loss::Replaced, _) => from_copy(place),
        (Loss::Records, Role::Tiered) => {
            format!("{}. Without a copy, {} takes what the tier has", from_copy(place), place.repair(&[]))
        }
        (Loss::Records, _) => {
            format!("{}. Without a copy, {} keeps every intact batch", from_copy(place), place.repair(&[]))
        }
    };
    if place.role == Role::OneOfSeveralDisks {
        return format!(
            "{text}. DIR is the node's directory with the metadata log; if that is lost, {}",
            for_unrepairable(place)
        );
    }
    text
}

/// For only replicas that have lost all local segments. A repair reads their tier only if it is named.
pub fn for_tiered_partitions(place: &Place, tier_url: &str) -> String {
    let repair = suggest!("verify --repair").with_arguments(place.dirs.iter().map(|dir| dir.display()));
    format!(
        "{}. Without a copy, {} takes what the tier has. If that has none of them either, {}",
        from_copy(place),
        repair.with_flags(["--from"]).with_arguments([tier_url]).without_target(),
        rescue::after_damage(&place.dirs)
    )
}

fn from_copy(place: &Place) -> String {
    format!(
        "{} takes the lost records from COPY, a backup or another log directory",
        place.repair_from_copy()
    )
}

fn for_replica(loss: Loss, place: &Place, is_tiered: bool) -> String {
    let mut text = format!(
        "{} takes the lost records from COPY, another replica's log directory or a backup",
        place.repair_from_copy()
    );
    // A leader without its records would make the other replicas drop theirs.
    let start = format!(
        "start this node once another replica is the leader, from which it fetches the records (if none is in sync, {} \
         elects one that may lack the last records)",
        suggest!("cluster elect-leaders TOPIC:PARTITION --unclean --execute -b HOST:PORT")
    );
    if loss == Loss::Partitions {
        return format!("{text}. Otherwise {start}");
    }
    if is_tiered {
        text += &format!(", and {} takes what the tier has", place.repair(&[]));
    }
    format!(
        "{text}. Otherwise move this replica aside with {}, and {start}. Keep what you have moved, because the other replicas \
         may be damaged too. If none of them has the records, {} keeps every intact batch",
        place.move_aside(),
        place.repair(&["--last-replica"])
    )
}

fn for_unrepairable(place: &Place) -> String {
    let restored = Place { dirs: vec![rescue::new_directory(&place.dirs)], ..Place::default() };
    let mut text = rescue::after_damage(&place.dirs);
    if place.dirs.len() == 1 {
        text += " (if the node has several log directories, give all of them, separated by commas)";
    }
    text += &format!(
        ". If it names lost records or partitions, {} then takes them from a backup, and {} adds a topic that is missing \
         entirely",
        restored.repair_from_copy(),
        suggest!("restore BACKUP TOPIC -d {} --execute", restored.dirs[0].display())
    );
    if matches!(place.role, Role::Replica { .. }) {
        text += ". If the other nodes of the cluster run, move this node's directories aside instead, and start it empty \
                 (see docs/servers/changing-nodes.md)";
    }
    text
}
