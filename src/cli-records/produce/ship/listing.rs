//! Finds the files that the arguments name, each with its rotated files.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_cli_base::exit::usage;

use super::content::Found;
use super::names;
use super::position::{Family, Stamp};

/// One FILE argument.
#[derive(Debug, Clone)]
pub(super) struct Pattern {
    /// As it was given.
    pub(super) text: String,
    /// The same for every working directory.
    pub(super) absolute: String,
}

/// The files of one family, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Listed {
    pub(super) patterns: BTreeSet<String>,
    pub(super) files: Vec<Found>,
    /// The stored families whose positions belong here. That is its own, and any that turned out to be a rotated file.
    pub(super) stored: Vec<PathBuf>,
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
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let absolute = match (parent.canonicalize(), path.file_name()) {
            (Ok(parent), Some(name)) => parent.join(name),
            _ => std::path::absolute(path)?,
        };
        let pattern = Self { text: text.to_owned(), absolute: absolute.display().to_string() };
        if pattern.is_glob() {
            glob::Pattern::new(text).map_err(|error| usage(format!("{text}: {}", error.msg)))?;
        }
        Ok(pattern)
    }

    pub(super) fn is_glob(&self) -> bool {
        self.text.contains(['*', '?', '[']) && !Path::new(&self.text).exists()
    }

    /// The real paths of the files that it names now. A name counts even while no file has it.
    fn expand(&self) -> anyhow::Result<Vec<PathBuf>> {
        if !self.is_glob() {
            return Ok(vec![
                Path::new(&self.text).canonicalize().unwrap_or_else(|_| self.absolute.clone().into()),
            ]);
        }
        let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        let mut paths = Vec::new();
        for path in glob::glob_with(&self.text, options)? {
            let path = match path {
                Err(error) if error.error().kind() == io::ErrorKind::NotFound => continue,
                path => path?,
            };
            paths.extend(path.canonicalize().ok().filter(|path| path.is_file()));
        }
        Ok(paths)
    }
}

/// `stored` has the families of this host. Those that a pattern has named before stay its own.
pub(super) fn list(patterns: &[Pattern], stored: &BTreeMap<PathBuf, Family>) -> anyhow::Result<Listing> {
    let mut owners = BTreeMap::<PathBuf, Vec<&str>>::new();
    let mut named = HashSet::new();
    for pattern in patterns {
        for path in pattern.expand()? {
            owners.entry(path.clone()).or_default().push(&pattern.absolute);
            named.insert(path);
        }
    }
    let given: HashSet<&str> = patterns.iter().map(|pattern| pattern.absolute.as_str()).collect();
    for (path, family) in stored {
        for pattern in family.patterns.iter().filter(|pattern| given.contains(pattern.as_str())) {
            owners.entry(path.clone()).or_default().push(pattern);
        }
    }
    let root_of = |path: &Path| root_of(path, &|path| owners.contains_key(path) || stored.contains_key(path));
    let mut listing = Listing::new();
    for (path, patterns) in &owners {
        listing.entry(root_of(path)).or_default().patterns.extend(patterns.iter().map(|it| (*it).to_owned()));
    }
    for path in stored.keys() {
        listing.get_mut(&root_of(path)).into_iter().for_each(|listed| listed.stored.push(path.clone()));
    }
    let directories: BTreeSet<PathBuf> =
        listing.keys().filter_map(|path| Some(path.parent()?.to_owned())).collect();
    let mut seen = HashSet::new();
    for directory in directories {
        for path in entries(&directory)? {
            let root = root_of(&path);
            let Some(listed) = listing.get_mut(&root) else { continue };
            let Some(metadata) = fs::metadata(&path).ok().filter(fs::Metadata::is_file) else { continue };
            // A file with two names is one file.
            if seen.insert((metadata.dev(), metadata.ino())) {
                let mut found = Found::new(path.clone(), Stamp::of(&metadata), path != root);
                found.is_named = named.contains(&path);
                listed.files.push(found);
            }
        }
    }
    listing.iter_mut().for_each(|(root, listed)| put_in_order(root, &mut listed.files));
    Ok(listing)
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
    files.sort_by_key(|file| !file.is_rotated);
    let rotated = files.iter().filter(|file| file.is_rotated).count();
    let original = root.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    names::sort(&mut files[..rotated], original, |file| (file.name(), file.stamp.modified_ns));
}
