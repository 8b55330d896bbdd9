//! One verification pass over all targets: plans the work, reads on all threads, and collects the findings. Damage that
//! a running broker could explain is checked again.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{Location, ReadDisk};
use klamm_cli_base::buckets::{reject_download, reject_misspelled};
use klamm_cli_base::output::Output;
use klamm_cli_base::schemas::Formats;
use klamm_directory::paths::shown;
use klamm_log_reader::inspect::Content;
use klamm_log_reader::{State, is_log_directory, state_of};
use klamm_storage::checkpoint::FORMATS_FILE;
use klamm_storage::disk::read_small;
use klamm_storage::log_files::{Suffix, parse_file_name};
use klamm_storage::{Disk, PartitionDir};
use klamm_types::{Collect as _, Order as _};
use klamm_verify::{
    Counts, DirectoryListing, Finding, Findings, KnownMetadata, LogCheck, LogOutcome, Node, Plan,
    RegularFiles, Remedy, Severity,
};

use crate::verify::{future_record, metadata, workers};

/// How many times damage must be found in a directory that is in use before it is reported.
const CHECKS_MAX: usize = 3;

/// A path to check.
#[derive(Debug, Clone)]
pub(super) enum Target {
    /// A log directory, or any directory of partition directories.
    Directory(PathBuf),
    /// A partition directory.
    Partition(PathBuf),
    /// A single file. Its partition is read or, for a file in a log directory, that directory's top-level files.
    File { dir: PathBuf, file: PathBuf },
}

impl Target {
    pub(super) fn of(disk: &dyn Disk, location: &Location) -> io::Result<Self> {
        let path = klamm_bucket::absolute(location.path())?;
        if let Err(error) = disk.list(&path) {
            if error.kind() == io::ErrorKind::PermissionDenied && path.is_dir() {
                return Err(error);
            }
            disk.stat(&path)?.ok_or(io::ErrorKind::NotFound)?;
            let dir = path.parent().map(Path::to_owned).unwrap_or_default();
            return Ok(Self::File { dir, file: path });
        }
        let entries = disk.list(&path)?;
        let holds_batches =
            entries.iter().any(|entry| matches!(Content::of(&entry.name), Some(Content::Log(_))));
        let holds_partitions =
            entries.iter().any(|entry| entry.is_dir && PartitionDir::parse(Path::new(&entry.name)).is_some());
        // A prefix such as `us-east-1` is named like a partition.
        let is_named_so =
            PartitionDir::parse(&path).is_some() && !holds_partitions && location.tier().is_none();
        let is_partition = holds_batches || is_named_so;
        Ok(if is_partition && !is_log_directory(disk, &path)? {
            Self::Partition(in_log_directory(disk, path)?)
        } else {
            Self::Directory(path)
        })
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Directory(path) | Self::Partition(path) => path,
            Self::File { file, .. } => file,
        }
    }

    /// The enclosing log directory.
    pub(super) fn directory(&self) -> Option<&Path> {
        match self {
            Self::Directory(path) => Some(path),
            Self::Partition(path) => path.parent(),
            Self::File { dir, .. } if PartitionDir::parse(dir).is_some() => dir.parent(),
            Self::File { dir, .. } => Some(dir),
        }
    }

    fn plan(&self, disk: &Arc<dyn Disk>, known: Option<&KnownMetadata>) -> io::Result<Plan> {
        match self {
            Self::Directory(path) => Plan::directory(disk, path, known),
            Self::Partition(path) => Plan::partition(disk, path, known),
            Self::File { dir, .. } if PartitionDir::parse(dir).is_some() => Plan::partition(disk, dir, known),
            Self::File { dir, .. } => Plan::files(disk, dir, known),
        }
    }
}

/// Follows a link from elsewhere to a partition's folder, because the lock and the journal of its log directory count.
fn in_log_directory(disk: &dyn Disk, folder: PathBuf) -> io::Result<PathBuf> {
    let is_inside =
        |folder: &Path| folder.parent().map_or(Ok(false), |parent| is_log_directory(disk, parent));
    if !folder.is_symlink() || is_inside(&folder)? {
        return Ok(folder);
    }
    let real = folder.canonicalize()?;
    Ok(if is_inside(&real)? { real } else { folder })
}

/// The result for one target.
#[derive(Debug)]
pub struct Checked {
    pub target: PathBuf,
    /// Whether its directory is clean, unclean, in use or a copy.
    pub state: State,
    /// Its files are those of a tier, which has no state.
    pub is_tier: bool,
    /// The number of logs read.
    pub logs: u64,
    /// The number of files checked.
    pub files: u64,
    pub counts: Counts,
    pub findings: Vec<Finding>,
    /// The number of findings dropped because of the limit.
    pub hidden: u64,
    /// How many findings are damage.
    pub damage: u64,
    /// The result for each log. Its findings have been moved to `findings`.
    pub outcomes: Vec<LogOutcome>,
    /// All logs of the directory were read.
    pub is_whole: bool,
    /// A file was gone when its turn came.
    lacks_listed_file: bool,
}

impl Checked {
    fn in_directory(target: &Target, state: State) -> Self {
        Self {
            target: target.path().to_owned(),
            state,
            is_tier: false,
            logs: 0,
            files: 0,
            counts: Counts::default(),
            findings: Vec::new(),
            hidden: 0,
            damage: 0,
            outcomes: Vec::new(),
            is_whole: false,
            lacks_listed_file: false,
        }
    }

    fn add_log(&mut self, log: &LogOutcome) {
        self.logs += 1;
        self.files += log.files;
        self.counts.add(&log.counts);
    }

    fn add_findings(&mut self, findings: Findings) {
        self.hidden += findings.hidden();
        self.damage += findings.damage();
        self.findings.extend(findings.into_list());
    }

    /// Whether partitions were found, but none of the node's directories has the metadata log.
    pub(super) fn lacks_metadata(&self) -> bool {
        let dir = metadata::metadata_dir(&self.target);
        self.findings.iter().any(|finding| finding.file == dir && finding.severity == Severity::Note)
    }

    /// The findings about log directories of the node that were not given.
    pub(super) fn absent_directories(&self) -> impl Iterator<Item = &Finding> {
        let is_absence =
            |finding: &&Finding| finding.file == self.target && matches!(finding.remedy, Remedy::Manual(_));
        self.findings.iter().filter(|_| self.is_whole).filter(is_absence)
    }

    pub(super) fn findings_by_folder(&self) -> HashMap<&Path, Vec<&Finding>> {
        let mut by_folder: HashMap<&Path, Vec<&Finding>> = HashMap::new();
        for finding in &self.findings {
            by_folder.entry(finding.file.parent().unwrap_or(&finding.file)).or_default().push(finding);
        }
        by_folder
    }

    /// The directories in which damage was found.
    fn damaged_dirs(&self) -> HashSet<PathBuf> {
        let damage = self.findings.iter().filter(|finding| finding.severity == Severity::Damage);
        damage.filter_map(|finding| Some(finding.file.parent()?.to_owned())).collect()
    }

    /// Drops the damage that a second check did not confirm.
    fn retain_confirmed(&mut self, again: &Self) {
        let found: HashSet<&Finding> = again.findings.iter().collect();
        let stays = |finding: &Finding| finding.severity == Severity::Note || found.contains(finding);
        let passed = self.findings.iter().filter(|finding| !stays(finding)).count() as u64;
        self.findings.retain(stays);
        self.damage -= passed;
        if again.damage == 0 {
            self.damage = 0;
            self.hidden = 0;
        }
    }
}

/// They are notes, since no record depends on the file.
fn mistakes_in_formats(dir: &Path) -> Findings {
    let file = dir.join(FORMATS_FILE);
    let name = format!("{}: ", file.display());
    let mut findings = Findings::default();
    for mistake in Formats::mistakes_in(dir) {
        let what = mistake.strip_prefix(&name).unwrap_or(&mistake);
        let remedy = Remedy::Manual("edit the file");
        findings.push(Finding::damage(&*file, what, remedy).with_severity(Severity::Note));
    }
    findings
}

/// Sorts findings in logs first, because mismatches in indexes, snapshots and checkpoints often follow from them.
fn sort_key(finding: &Finding) -> impl Ord + '_ {
    let is_of_log = finding.file.extension().is_some_and(|extension| extension == "log");
    (!is_of_log, &finding.file, finding.position, finding.offset)
}

/// Reports a segment file that is gone by its lost offsets alone, without what follows for its other files and the checkpoints.
fn drop_consequences(log: &LogOutcome, findings: &mut Findings) {
    let name_of = |finding: &Finding| parse_file_name(finding.file.file_name()?.to_str()?);
    let mut gone = BTreeSet::new();
    for finding in findings.list().iter().filter(|it| matches!(it.remedy, Remedy::Manual(_))) {
        if let Some((base, Suffix::Log)) = name_of(finding)
            && log.losses.certain.iter().any(|lost| lost.contains(&base))
        {
            gone.insert(base);
        }
    }
    let Some(&last) = gone.last() else { return };
    findings.retain(|finding| match (name_of(finding), &finding.remedy) {
        (Some((base, Suffix::Log)), Remedy::Manual(_)) => !gone.contains(&base),
        (Some((base, suffix)), _) => suffix == Suffix::Log || !gone.contains(&base),
        (None, remedy) => *remedy != Remedy::WriteCheckpoint || last < log.end,
    });
}

pub struct Pass {
    disk: Arc<dyn Disk>,
    /// Knows which paths are in buckets.
    opened: Arc<ReadDisk>,
    threads: usize,
    targets: Vec<Target>,
    /// Errors for targets that could not be read.
    pub failed: Vec<String>,
    missing: Vec<String>,
    /// The metadata of each directory's node.
    known: BTreeMap<PathBuf, Arc<KnownMetadata>>,
    /// Each directory's modification time before that was loaded. Every writer creates and removes files there.
    modified_ms: BTreeMap<PathBuf, Option<i64>>,
    /// The directory with that metadata.
    pub(super) metadata_dirs: BTreeMap<PathBuf, PathBuf>,
    /// Findings from comparing a node's directories with each other, and from replaying its metadata log.
    together: BTreeMap<PathBuf, Vec<Finding>>,
    pub(super) is_for_repair: bool,
    /// The user has said that no other replica has what these logs have lost.
    pub(super) is_last_replica: bool,
    /// The logs to which a repair without a copy has given empty batches.
    pub(super) filled: BTreeSet<PathBuf>,
}

impl Pass {
    /// For local paths.
    pub fn new(threads: usize) -> Self {
        Self::opened(ReadDisk::local(), threads)
    }

    pub fn opened(disk: Arc<ReadDisk>, threads: usize) -> Self {
        Self { opened: Arc::clone(&disk), ..Self::on(RegularFiles::on(disk), threads) }
    }

    pub(super) fn location(&self, path: &Path) -> Location {
        self.opened.at(path)
    }

    /// A pass on `disk`. Locks held through that disk count as the caller's own.
    pub fn on(disk: Arc<dyn Disk>, threads: usize) -> Self {
        Self {
            disk,
            opened: ReadDisk::local(),
            is_for_repair: false,
            is_last_replica: false,
            filled: BTreeSet::new(),
            threads,
            targets: Vec::new(),
            failed: Vec::new(),
            missing: Vec::new(),
            known: BTreeMap::new(),
            modified_ms: BTreeMap::new(),
            metadata_dirs: BTreeMap::new(),
            together: BTreeMap::new(),
        }
    }

    /// Adds a path. If it cannot be read, it is reported in `failed`.
    pub fn add(&mut self, path: &Path) {
        if let Err(error) = reject_misspelled(path).and_then(|()| reject_download(path)) {
            return self.missing.push(error.to_string());
        }
        let location = self.location(path);
        location.skip_damage();
        match Target::of(&*self.disk, &location) {
            Ok(target) => {
                self.targets.push(target);
                // A tier beside a backup is a directory of its own.
                if let Some(tier) = location.tier().filter(|_| !location.shows_tier()) {
                    self.add(&tier.path);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.missing.push(format!("{}: no such file or directory", path.display()));
            }
            Err(error) => self.missing.push(format!("{}: {error}", shown(path))),
        }
    }

    /// The metadata of a directory's node, if it has a metadata log.
    pub(super) fn known(&self, directory: &Path) -> Option<Arc<KnownMetadata>> {
        self.known.get(directory).map(Arc::clone)
    }

    pub fn run(&mut self, output: &Output) -> Vec<Checked> {
        self.failed.clone_from(&self.missing);
        self.load_metadata();
        let targets = self.targets.clone();
        let mut checked = Vec::with_capacity(targets.len());
        for target in &targets {
            let (location, before) = (self.location(target.path()), self.failed.len());
            let was_away = location.check().is_err();
            match self.check(target, output) {
                Ok(one) => checked.push(one),
                Err(error) => self.failed.push(format!("{}: {error}", target.path().display())),
            }
            // A store that is away is one cause, however many logs it has.
            if let Err(error) = location.check() {
                self.failed.truncate(before);
                self.failed.extend(
                    (!was_away || before == 0).then(|| format!("{}: {error}", target.path().display())),
                );
            }
        }
        checked
    }

    /// Groups the targets' directories by node, cross-checks them, and loads their metadata logs.
    fn load_metadata(&mut self) {
        self.known.clear();
        self.together.clear();
        let directories: BTreeSet<&Path> = self.targets.iter().filter_map(Target::directory).collect_set();
        self.modified_ms =
            directories.iter().map(|&path| (path.to_owned(), self.modified_ms_of(path))).collect_map();
        // An unreadable directory is reported when it is checked.
        let listed =
            directories.into_iter().filter_map(|path| DirectoryListing::read(&*self.disk, path).ok());
        for node in Node::all(listed.collect()) {
            let mut known = None;
            if let Some(directory) = node.metadata_directory()
                && let Some((mut read, finding)) = metadata::read(&self.disk, directory)
            {
                read.claimed = node.claimed();
                read.missing = node.missing_partitions(&read);
                let findings = self.together.entry(directory.to_owned()).or_default();
                findings.extend(finding);
                known = Some(Arc::new(read));
                self.metadata_dirs.extend(node.directories().map(|it| (it.to_owned(), directory.to_owned())));
            }
            for (directory, finding) in node.check(known.as_deref()) {
                self.together.entry(directory).or_default().push(finding);
            }
            if let Some(known) = known {
                let of_node = node.directories().map(|directory| (directory.to_owned(), Arc::clone(&known)));
                self.known.extend(of_node);
            }
        }
    }

    fn check(&mut self, target: &Target, output: &Output) -> io::Result<Checked> {
        let failures = self.failed.len();
        let mut checked = self.read(target, None, Some(output))?;
        for _ in 1..CHECKS_MAX {
            if !checked.lacks_listed_file || !self.may_have_changed(target, checked.state)? {
                break;
            }
            self.failed.truncate(failures);
            self.load_metadata();
            checked = self.read(target, None, Some(output))?;
        }
        for look in 1..CHECKS_MAX {
            if checked.damage == 0 || !self.may_have_changed(target, checked.state)? {
                break;
            }
            tracing::debug!(look, "checking again what a running broker may have changed");
            self.load_metadata();
            let again = self.read(target, Some(&checked.damaged_dirs()), None)?;
            checked.retain_confirmed(&again);
        }
        Ok(checked)
    }

    /// Whether a broker is using the directory, or has used it since it was checked.
    fn may_have_changed(&self, target: &Target, state: State) -> io::Result<bool> {
        let Some(directory) = target.directory() else { return Ok(false) };
        let is_modified = self.modified_ms.get(directory) != Some(&self.modified_ms_of(directory));
        Ok(is_modified || state == State::Running || state_of(&*self.disk, directory)? != state)
    }

    fn modified_ms_of(&self, directory: &Path) -> Option<i64> {
        Some(self.disk.stat(directory).ok()??.modified_ms)
    }

    /// A bucket has checksums of all files, also of those that nothing here interprets.
    fn read_other_files(&mut self, dir: &Path) {
        for entry in self.disk.list(dir).unwrap_or_default() {
            let path = dir.join(&entry.name);
            if entry.is_dir {
                if !super::prefix::is_leaving(&self.location(dir), &path) {
                    self.read_other_files(&path);
                }
            } else if !entry.name.ends_with(".log")
                && let Err(error) = read_small(&*self.disk, &path)
            {
                self.failed.push(format!("{}: {error}", path.display()));
            }
        }
    }

    /// Checks a target, or only its logs in `dirs`.
    fn read(
        &mut self,
        target: &Target,
        dirs: Option<&HashSet<PathBuf>>,
        output: Option<&Output>,
    ) -> io::Result<Checked> {
        let known = target.directory().and_then(|directory| self.known(directory));
        let known = known.as_deref();
        let mut plan = target.plan(&self.disk, known)?;
        let mut checked = Checked::in_directory(target, plan.state());
        let location = self.location(target.path());
        checked.is_tier = location.is_bucket() && location.shows_tier();
        let mut logs = plan.take_logs();
        logs.retain(|log| !super::prefix::is_leaving(&location, log.dir()));
        logs.retain(|log| dirs.is_none_or(|dirs| dirs.contains(log.dir())));
        if self.is_for_repair {
            logs.iter_mut().for_each(LogCheck::prepare_repair);
        }
        for (log, error) in self.read_logs(&logs, output) {
            checked.lacks_listed_file |= error.kind() == io::ErrorKind::NotFound;
            self.failed.push(format!("{}: {error}", logs[log].dir().display()));
        }
        for log in logs {
            let mut outcome = log.finish();
            checked.add_log(&outcome);
            let mut findings = std::mem::take(&mut outcome.findings);
            findings.append(plan.conclude(&outcome, known));
            if !location.is_bucket()
                && let Some(note) = future_record::note(&self.disk, &outcome, known)
            {
                findings.push(note);
            }
            let role = outcome.role(plan.info.as_ref(), known);
            outcome.settle_remedies(&mut findings, role, self.is_last_replica);
            if !self.is_for_repair && !matches!(target, Target::File { .. }) {
                drop_consequences(&outcome, &mut findings);
            }
            checked.add_findings(findings);
            checked.outcomes.push(outcome);
        }
        if location.is_bucket() && !matches!(target, Target::File { .. }) {
            self.read_other_files(target.path());
        }
        if let Some(dir) = target.directory().filter(|_| plan.is_whole && !location.is_bucket()) {
            checked.add_findings(mistakes_in_formats(dir));
        }
        checked.files += plan.own_files();
        checked.is_whole = plan.is_whole && dirs.is_none();
        checked.add_findings(plan.directory_findings(known));
        let together = target.directory().and_then(|path| self.together.get(path));
        let mut findings = Findings::default();
        for finding in together.into_iter().flatten() {
            if plan.is_whole || finding.file == target.path() {
                findings.push(finding.clone());
            }
        }
        if matches!(target, Target::Directory(_)) {
            self.check_tier(&location).into_iter().for_each(|finding| findings.push(finding));
        }
        checked.add_findings(findings);
        if let Target::File { file, .. } = target {
            checked.findings.retain(|finding| finding.file == *file);
            let damage = checked.findings.iter().filter(|finding| finding.severity == Severity::Damage);
            checked.damage = damage.count() as u64;
        }
        checked.findings.order_by(|a, b| sort_key(a).cmp(&sort_key(b)));
        Ok(checked)
    }

    /// Compares a directory with its tier.
    fn check_tier(&mut self, location: &Location) -> Vec<Finding> {
        let dir = location.path();
        let is_prefix =
            |it: &Target| Some(it.path()) == dir.parent() && self.location(it.path()).tier().is_some();
        let found = match self.metadata_dirs.get(dir) {
            // A tier beside a backup is checked together with that.
            _ if self.targets.iter().any(is_prefix) => Ok(Vec::new()),
            _ if location.is_bucket() => super::prefix::check(location),
            Some(metadata_dir) => super::tier::check_seams(dir, metadata_dir),
            None => Ok(Vec::new()),
        };
        found.unwrap_or_else(|error| {
            self.failed.push(format!("{}: cannot compare it with its tier: {error:#}", dir.display()));
            Vec::new()
        })
    }

    fn read_logs(&self, logs: &[LogCheck], output: Option<&Output>) -> Vec<(usize, io::Error)> {
        let total: u64 = logs.iter().map(LogCheck::size_bytes).sum();
        let bar = output.map(|output| output.progress_bytes(total, "checking"));
        let failed =
            workers::read_all(logs, self.threads, &|bytes| bar.iter().for_each(|bar| bar.inc(bytes)));
        bar.iter().for_each(|bar| bar.finish_and_clear());
        failed
    }
}
