//! Finds the files that the arguments name, each with its rotated files.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;
use klamm_cli_base::exit::{in_one_line, usage};
use klamm_types::{Collect as _, Order as _};

use super::content::Found;
use super::position::{Family, Stamp};
use super::wildcards::{self, Wildcards, has_wildcards};
use crate::write::rotation;

/// One FILE argument.
#[derive(Debug, Clone)]
pub(super) struct Pattern {
    /// As it was given.
    pub(super) text: String,
    /// With its links unresolved, because they may come to point elsewhere.
    pub(super) absolute: String,
}

/// The files of one family, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Listed {
    pub(super) patterns: BTreeSet<String>,
    /// The paths that have led to it through links.
    pub(super) links: BTreeSet<PathBuf>,
    pub(super) files: Vec<Found>,
    /// The files that cannot be looked at, each with the error.
    pub(super) unreadable: Vec<(PathBuf, String)>,
    /// The files that have no lines of their own, each with the reason.
    pub(super) passed_over: Vec<(PathBuf, String)>,
    /// The inodes of those that are not among `files` under another name.
    pub(super) passed_inodes: Vec<u64>,
    /// The stored families whose positions belong here. That is its own, and any that turned out to be a rotated file.
    pub(super) stored: Vec<PathBuf>,
    /// Why its directory cannot be listed.
    pub(super) error: Option<String>,
}

/// By the path of the file that is being written.
pub(super) type Listing = BTreeMap<PathBuf, Listed>;

impl Listed {
    pub(super) fn inodes(&self) -> impl Iterator<Item = u64> {
        self.files.iter().map(|file| file.stamp.inode).chain(self.passed_inodes.iter().copied())
    }
}

impl Pattern {
    pub(super) fn new(path: &Path) -> anyhow::Result<Self> {
        let text =
            path.to_str().ok_or_else(|| usage(format!("{}: the name is not UTF-8", path.display())))?;
        if text == "-" || fs::metadata(path).is_ok_and(|it| !it.is_file()) {
            return Err(usage(format!(
                "{text} is not a regular file; '--resume' and '--follow' take files, or patterns in quotes such as \
                 'logs/*.log'"
            )));
        }
        let absolute = std::path::absolute(path)?;
        let pattern = Self { text: text.to_owned(), absolute: absolute.display().to_string() };
        if pattern.is_glob() {
            Wildcards::new(text).map_err(|error| usage(format!("{text}: {error}")))?;
        }
        Ok(pattern)
    }

    pub(super) fn is_glob(&self) -> bool {
        has_wildcards(&self.text) && !Path::new(&self.text).exists()
    }

    /// The paths that it names now. A name counts even while no file has it, and so does one that cannot be looked up.
    fn expand(&self) -> anyhow::Result<Vec<PathBuf>> {
        if !self.is_glob() {
            return Ok(vec![PathBuf::from(&self.absolute)]);
        }
        let last = self.text.rsplit('/').next().unwrap_or_default();
        let matcher = Wildcards::new(last)?;
        // A file may exist only under its rotated names.
        let with_rotated = if last.ends_with('*') { self.text.clone() } else { format!("{}*", self.text) };
        let mut paths = self.set_aside()?;
        for path in wildcards::find(&with_rotated)? {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            // Such a name stands for a folder that cannot be listed.
            let name = if with_rotated.ends_with(&*name) && !path.exists() { last.into() } else { name };
            let matches = |name: &String| name == last || matcher.matches(name);
            let name = Some(name.to_string())
                .filter(matches)
                .or_else(|| rotation::originals(&name).into_iter().find(matches));
            if let Some(name) = name
                && !matches!(metadata(&path), Ok(None))
            {
                let is_text = path.to_str().is_some();
                paths.push(std::path::absolute(if is_text { path.with_file_name(name) } else { path })?);
            }
        }
        Ok(paths)
    }

    /// For a pattern of compressed files, the logs that have been set aside to become such files.
    fn set_aside(&self) -> anyhow::Result<Vec<PathBuf>> {
        let plain = rotation::uncompressed(&self.text);
        if plain == self.text {
            return Ok(Vec::new());
        }
        let matcher = Wildcards::new(plain.rsplit('/').next().unwrap_or_default())?;
        let is_meant = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            rotation::set_aside_targets(&name).any(|target| matcher.matches(target))
        };
        let temporary = wildcards::find(&format!("{}*.tmp", plain.trim_end_matches('*')))?;
        Ok(temporary.into_iter().filter(is_meant).map(std::path::absolute).collect::<Result<_, _>>()?)
    }
}

/// `None` if there is no regular file.
fn metadata(path: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        found => Ok(found.ok().filter(fs::Metadata::is_file)),
    }
}

/// Resolves links during one listing, those of each directory once.
#[derive(Default)]
struct Links {
    directories: HashMap<PathBuf, PathBuf>,
}

impl Links {
    /// `path` in the real place of its directory.
    fn place(&mut self, path: &Path) -> PathBuf {
        // A bare name has an empty parent.
        let directory = Path::new(".").join(path.parent().unwrap_or(path));
        let real = self.directories.entry(directory).or_insert_with_key(|directory| {
            directory
                .canonicalize()
                .or_else(|_| std::path::absolute(directory))
                .unwrap_or_else(|_| directory.clone())
        });
        real.join(path.file_name().unwrap_or_default())
    }

    /// Follows links, except one that points to its own newest rotated name, as `app.log` to `app-20260101.log`.
    fn real_path(&mut self, path: &Path) -> PathBuf {
        let own = self.place(path);
        let target = own.is_symlink().then(|| own.canonicalize().ok()).flatten();
        target.filter(|target| root_of(target, &|path| path == own) != own).unwrap_or(own)
    }
}

/// `stored` has the families of this host. Those that a pattern has named before stay its own. In files of text, zeros
/// at the end are no content.
pub(super) fn list(
    patterns: &[Pattern],
    stored: &BTreeMap<PathBuf, Family>,
    is_text: bool,
) -> anyhow::Result<Listing> {
    let mut owners = BTreeMap::<PathBuf, Vec<&str>>::new();
    let mut links = Links::default();
    let mut linked = Vec::new();
    let mut misnamed = Vec::new();
    for pattern in patterns {
        for path in pattern.expand()? {
            let real = links.real_path(&path);
            if real.to_str().is_none() {
                misnamed.push(real);
                continue;
            }
            owners.entry(real.clone()).or_default().push(&pattern.absolute);
            linked.extend((real != path).then_some((real, path)));
        }
    }
    let named: HashSet<PathBuf> = owners.keys().cloned().collect();
    let given: HashSet<&str> = patterns.iter().map(|pattern| pattern.absolute.as_str()).collect();
    // The directory of a stored family may have been replaced by a link.
    let places: Vec<(&PathBuf, PathBuf)> = stored.keys().map(|path| (path, links.place(path))).collect();
    for (path, place) in &places {
        for pattern in stored[*path].patterns.iter().filter(|pattern| given.contains(pattern.as_str())) {
            owners.entry(place.clone()).or_default().push(pattern);
        }
    }
    let known: HashSet<&Path> =
        owners.keys().chain(places.iter().map(|(_, place)| place)).map(PathBuf::as_path).collect();
    let root_of = |path: &Path| root_of(path, &|path| known.contains(path));
    let mut listing = Listing::new();
    for (path, patterns) in &owners {
        listing.entry(root_of(path)).or_default().patterns.extend(patterns.iter().map(|it| (*it).to_owned()));
    }
    for (path, place) in &places {
        listing.get_mut(&root_of(place)).into_iter().for_each(|listed| listed.stored.push((*path).clone()));
    }
    for (real, link) in linked {
        listing.entry(root_of(&real)).or_default().links.insert(link);
    }
    add_files(&mut listing, &root_of, &named, is_text);
    for (root, listed) in &mut listing {
        pass_over_unfinished(listed, patterns);
        put_in_order(root, &mut listed.files);
    }
    // Positions are stored as text.
    for path in misnamed {
        let listed = listing.entry(path.to_string_lossy().into_owned().into()).or_default();
        listed.unreadable.push((path, "the name is not UTF-8; rename the file".to_owned()));
    }
    Ok(listing)
}

fn add_files(
    listing: &mut Listing,
    root_of: &dyn Fn(&Path) -> PathBuf,
    named: &HashSet<PathBuf>,
    is_text: bool,
) {
    let directories: BTreeSet<PathBuf> =
        listing.keys().filter_map(|path| Some(path.parent()?.to_owned())).collect_set();
    let mut paths = Vec::new();
    for directory in directories {
        match entries(&directory) {
            Ok(entries) => paths.extend(entries.into_iter().map(|path| (root_of(&path), path))),
            Err(error) => {
                let inside = listing.iter_mut().filter(|(root, _)| root.parent() == Some(&directory));
                inside.for_each(|(_, listed)| listed.error = Some(in_one_line(&error)));
            }
        }
    }
    // A file with two names is one file, and not a rotated one if either name says so.
    paths.order_by_key(|(root, path)| root != path);
    let mut seen = HashMap::<(u64, u64), PathBuf>::new();
    for (root, path) in paths {
        let Some(listed) = listing.get_mut(&root) else { continue };
        match metadata(&path) {
            Ok(Some(metadata)) => match seen.entry((metadata.dev(), metadata.ino())) {
                Entry::Occupied(first) => {
                    listed.passed_over.push((path, format!("another name of {}", first.get().display())));
                }
                Entry::Vacant(unseen) => {
                    let mut found = Found::new(path.clone(), Stamp::of(&metadata), path != root, is_text);
                    found.is_named = named.contains(&path);
                    listed.files.push(found);
                    unseen.insert(path);
                }
            },
            Ok(None) => {}
            Err(error) => listed.unreadable.push((path, error.to_string())),
        }
    }
}

/// The paths in a directory, sorted; none if it does not exist.
pub(super) fn entries(directory: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let paths = fs::read_dir(directory).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    match paths {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        paths => paths.with_context(|| format!("cannot look for rotated files in {}", directory.display())),
    }
}

/// The file of which `path` is a rotated one, or else `path`.
pub(super) fn root_of(path: &Path, is_known: &dyn Fn(&Path) -> bool) -> PathBuf {
    let originals =
        path.file_name().and_then(|name| name.to_str()).map(rotation::originals).unwrap_or_default();
    let original = originals.into_iter().map(|name| path.with_file_name(name)).find(|path| is_known(path));
    original.map_or_else(|| path.to_owned(), |original| root_of(&original, is_known))
}

/// A file that is being compressed exists twice, until its original is shredded or deleted.
fn pass_over_unfinished(listed: &mut Listed, patterns: &[Pattern]) {
    let with_content = listed.files.iter().filter(|file| file.stamp.size > 0);
    let originals: HashMap<String, Found> =
        with_content.map(|file| (file.name().to_owned(), file.clone())).collect();
    // A newer file of that name was created after the compressed one, or has been truncated and written again.
    let is_made_of = |file: &Found, original: &Found| {
        let begins_alike =
            || file.head().ok().zip(original.head().ok()).is_none_or(|(it, all)| all.starts_with(it));
        let is_intact = || (original.is_rotated && !original.is_random()) || begins_alike();
        original.stamp.created_ns <= file.stamp.created_ns && is_intact()
    };
    let compressed: HashSet<&str> = originals
        .keys()
        .filter(|name| rotation::is_compressed(name))
        .map(|name| rotation::uncompressed(name))
        .collect();
    let reason = |file: &Found| {
        let plain = rotation::uncompressed(file.name());
        if plain != file.name() && originals.get(plain).is_some_and(|original| is_made_of(file, original)) {
            return Some(format!("the compressed form of {plain}, which is read in its place"));
        }
        if file.is_rotated && compressed.contains(file.name()) && file.is_random() {
            return Some("it has been shredded after its compression".to_owned());
        }
        let is_given = || patterns.iter().any(|it| !it.is_glob() && it.text.ends_with(file.name()));
        let is_temporary = rotation::without_temporary(file.name()).is_some()
            && file.is_compressed().unwrap_or(false)
            && !is_given();
        is_temporary.then(|| "the temporary file of a compression".to_owned())
    };
    for file in std::mem::take(&mut listed.files) {
        match reason(&file) {
            Some(reason) => {
                listed.passed_inodes.push(file.stamp.inode);
                listed.passed_over.push((file.path, reason));
            }
            None => listed.files.push(file),
        }
    }
}

fn put_in_order(root: &Path, files: &mut Vec<Found>) {
    files.retain(|file| file.stamp.size > 0 || !file.is_rotated);
    files.order_by_key(|file| !file.is_rotated);
    let mut set_aside: Vec<Found> =
        files.extract_if(.., |file| file.is_rotated && rotation::is_set_aside(file.name())).collect();
    let rotated = files.iter().filter(|file| file.is_rotated).count();
    let original = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    rotation::sort(&mut files[..rotated], original, |file| (file.name(), file.stamp.modified_ns));
    // The numbers in their names run together, so only their times show their places.
    set_aside.order_by_key(|file| file.stamp.modified_ns);
    for file in set_aside {
        let later =
            files.iter().position(|it| !it.is_rotated || it.stamp.modified_ns > file.stamp.modified_ns);
        files.insert(later.unwrap_or(files.len()), file);
    }
}

/// `None` if there is no regular file.
pub(super) fn unlisted_file(path: PathBuf, is_text: bool) -> Option<Found> {
    let stamp = Stamp::of(&fs::metadata(&path).ok().filter(fs::Metadata::is_file)?);
    Some(Found::new(path, stamp, true, is_text))
}

/// The oldest first.
pub(super) fn unlisted_files(directory: &Path, listed: &HashSet<u64>, is_text: bool) -> Vec<Found> {
    let found = entries(directory).into_iter().flatten().filter_map(|path| unlisted_file(path, is_text));
    let mut files: Vec<Found> = found.filter(|file| !listed.contains(&file.stamp.inode)).collect();
    files.order_by_key(|file| file.stamp.modified_ns);
    files
}
