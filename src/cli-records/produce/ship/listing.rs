//! Finds the files that the arguments name, each with its rotated files.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_cli_base::exit::{in_one_line, usage};
use klamm_types::Order as _;

use super::content::Found;
use super::names;
use super::position::{Family, Stamp};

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
    pub(super) files: Vec<Found>,
    /// The stored families whose positions belong here. That is its own, and any that turned out to be a rotated file.
    pub(super) stored: Vec<PathBuf>,
    /// Why `files` may be incomplete.
    pub(super) error: Option<String>,
}

/// By the path of the file that is being written.
pub(super) type Listing = BTreeMap<PathBuf, Listed>;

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
            glob::Pattern::new(text).map_err(|error| usage(format!("{text}: {}", error.msg)))?;
        }
        Ok(pattern)
    }

    pub(super) fn is_glob(&self) -> bool {
        self.text.contains(['*', '?', '[']) && !Path::new(&self.text).exists()
    }

    /// The real paths that it names now. A name counts even while no file has it, and so does one that cannot be looked up.
    fn expand(&self, links: &mut Links) -> anyhow::Result<Vec<PathBuf>> {
        if !self.is_glob() {
            return Ok(vec![links.real_path(Path::new(&self.absolute))]);
        }
        let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        let last = self.text.rsplit('/').next().unwrap_or_default();
        let matcher = glob::Pattern::new(last)?;
        // A file may exist only under its rotated names.
        let with_rotated = if last.ends_with('*') { self.text.clone() } else { format!("{}*", self.text) };
        let mut paths = Vec::new();
        for path in glob::glob_with(&with_rotated, options)? {
            let path = match path {
                Ok(path) => path,
                Err(error) if error.error().kind() == io::ErrorKind::NotFound => continue,
                Err(error) => error.path().join(last),
            };
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let matches = |name: &String| name == last || matcher.matches_with(name, options);
            let name = Some(name.to_string())
                .filter(matches)
                .or_else(|| names::originals(&name).into_iter().find(matches));
            if let Some(name) = name
                && !matches!(metadata(&path), Ok(None))
            {
                paths.push(links.real_path(&path.with_file_name(name)));
            }
        }
        Ok(paths)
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

/// `stored` has the families of this host. Those that a pattern has named before stay its own.
pub(super) fn list(patterns: &[Pattern], stored: &BTreeMap<PathBuf, Family>) -> anyhow::Result<Listing> {
    let mut owners = BTreeMap::<PathBuf, Vec<&str>>::new();
    let mut links = Links::default();
    for pattern in patterns {
        for path in pattern.expand(&mut links)? {
            owners.entry(path).or_default().push(&pattern.absolute);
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
    add_files(&mut listing, &root_of, &named);
    listing.iter_mut().for_each(|(root, listed)| put_in_order(root, &mut listed.files));
    Ok(listing)
}

fn add_files(listing: &mut Listing, root_of: &dyn Fn(&Path) -> PathBuf, named: &HashSet<PathBuf>) {
    let directories: BTreeSet<PathBuf> =
        listing.keys().filter_map(|path| Some(path.parent()?.to_owned())).collect();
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
    let mut seen = HashSet::new();
    for (root, path) in paths {
        let Some(listed) = listing.get_mut(&root) else { continue };
        match metadata(&path) {
            Ok(Some(metadata)) if seen.insert((metadata.dev(), metadata.ino())) => {
                let mut found = Found::new(path.clone(), Stamp::of(&metadata), path != root);
                found.is_named = named.contains(&path);
                listed.files.push(found);
            }
            Ok(_) => {}
            Err(error) => listed.error = Some(format!("{}: {error}", path.display())),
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
fn root_of(path: &Path, is_known: &dyn Fn(&Path) -> bool) -> PathBuf {
    let originals = path.file_name().and_then(|name| name.to_str()).map(names::originals).unwrap_or_default();
    let original = originals.into_iter().map(|name| path.with_file_name(name)).find(|path| is_known(path));
    original.map_or_else(|| path.to_owned(), |original| root_of(&original, is_known))
}

fn put_in_order(root: &Path, files: &mut Vec<Found>) {
    files.retain(|file| file.stamp.size > 0);
    // A file that is still being compressed exists twice. A newer one of that name was created after the compressed one.
    let created: HashMap<String, Option<u64>> =
        files.iter().map(|file| (file.name().to_owned(), file.stamp.created_ns)).collect();
    files.retain(|file| {
        let plain = Some(names::uncompressed(file.name())).filter(|plain| *plain != file.name());
        plain.and_then(|plain| created.get(plain)).is_none_or(|plain_ns| *plain_ns > file.stamp.created_ns)
    });
    files.order_by_key(|file| !file.is_rotated);
    let rotated = files.iter().filter(|file| file.is_rotated).count();
    let original = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    names::sort(&mut files[..rotated], original, |file| (file.name(), file.stamp.modified_ns));
}
