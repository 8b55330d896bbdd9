//! Which events are left in files and objects, found without klamm: no batch is compressed, so their values stand in the bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::bucket::Bucket;

/// Events by their numbers.
pub type Events = BTreeSet<usize>;

const MARK: &str = "event#";
const DIGITS: usize = 4;

pub fn value_of(number: usize) -> String {
    format!("{MARK}{number:0DIGITS$}")
}

pub fn events_in(bytes: &[u8]) -> Events {
    let number = |window: &[u8]| str::from_utf8(window.strip_prefix(MARK.as_bytes())?).ok()?.parse().ok();
    bytes.windows(MARK.len() + DIGITS).filter_map(number).collect()
}

/// In the segment files of a partition directory.
pub fn events_on_disk(partition: &Path) -> Events {
    let paths = fs::read_dir(partition).into_iter().flatten().flatten().map(|entry| entry.path());
    let segments = paths.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.flat_map(|path| events_in(&fs::read(path).unwrap_or_default())).collect()
}

pub fn is_manifest(key: &str) -> bool {
    key.ends_with("/manifest.json")
}

/// With its slash.
pub fn folder_of(key: &str) -> &str {
    key.trim_end_matches(|letter| letter != '/')
}

pub fn field(manifest: &[u8], name: &str) -> Value {
    serde_json::from_slice::<Value>(manifest).unwrap()[name].take()
}

/// A bucket at one instant.
#[derive(PartialEq)]
pub struct Objects {
    pub current: BTreeMap<String, Vec<u8>>,
    pub versions: BTreeMap<String, Vec<Vec<u8>>>,
}

impl Objects {
    pub fn of(bucket: &Bucket) -> Self {
        let store = bucket.store.lock();
        Self { current: store.objects.clone(), versions: store.versions.clone().unwrap() }
    }

    /// The keys that begin so.
    pub fn keys<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a String> {
        self.current.keys().filter(move |key| key.starts_with(start))
    }

    pub fn events<'a>(&self, keys: impl IntoIterator<Item = &'a String>) -> Events {
        keys.into_iter().filter_map(|key| self.current.get(key)).flat_map(|bytes| events_in(bytes)).collect()
    }

    /// The objects that count by this version of a manifest, also those that are gone.
    pub fn named_by(&self, key: &str, manifest: &[u8]) -> BTreeSet<String> {
        let mut texts = vec![format!("{}{}", field(manifest, "segments"), field(manifest, "directories"))];
        let mut named = BTreeSet::new();
        while let Some(text) = texts.pop() {
            for (other, versions) in
                self.versions.iter().filter(|(other, _)| other.starts_with(folder_of(key)))
            {
                let is_named = text.contains(&other[folder_of(other).len()..]);
                if is_named && named.insert(other.clone()) && other.ends_with(".json") {
                    texts.push(String::from_utf8_lossy(&versions[0]).into_owned());
                }
            }
        }
        named
    }

    /// The objects that count by the manifests whose keys begin so.
    pub fn named(&self, start: &str) -> BTreeSet<String> {
        let manifests = self.keys(start).filter(|key| is_manifest(key));
        manifests.flat_map(|key| self.named_by(key, &self.current[key])).collect()
    }

    /// The events in those. Others may be in uploads that their writer is free to remove.
    pub fn published(&self, start: &str) -> Events {
        self.events(&self.named(start))
    }

    /// Whether the other objects show that this one is missing.
    pub fn show_loss_of(&self, key: &str) -> bool {
        if self.current.contains_key(key) {
            return false;
        }
        if is_manifest(key) || key.ends_with("/cluster.json") {
            return self.keys(folder_of(key)).any(|other| other.ends_with(".log"));
        }
        let mut manifests = self.current.iter().filter(|(other, _)| is_manifest(other));
        manifests.any(|(other, bytes)| {
            field(bytes, "deleted_ms").is_null() && self.named_by(other, bytes).contains(key)
        })
    }
}
