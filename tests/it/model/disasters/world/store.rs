//! The steps in which the store loses objects, goes back and refuses uploads.

use std::collections::BTreeSet;

use super::{Checked, World, violation};
use crate::model::copies::Topic;
use crate::model::disasters::remains::{Events, Objects, field, folder_of, is_manifest};
use crate::model::disasters::steps::{Object, Tiering};
use crate::model::steps::KEYS;
use crate::support::bucket::Fault;

/// So many failed uploads may leave the objects of [`LEFT_UPLOADS_MAX`].
const FAILED_UPLOADS: usize = 8;
const LEFT_UPLOADS_MAX: usize = 3;

fn kind_of(key: &str) -> Option<Object> {
    Some(match (key.contains("/tiered/"), key.rsplit('/').next()?) {
        (true, "cluster.json") => Object::Owner,
        (true, "manifest.json") => Object::Manifest,
        (false, "manifest.json") => Object::BackupManifest,
        (true, name) if name.ends_with(".log") => Object::Segment,
        (true, name) if name.ends_with(".json") => Object::List,
        (false, name) if name.ends_with(".log") && key.contains("/events-0") => Object::BackupSegment,
        _ => return None,
    })
}

impl World {
    /// One fault at a time, so that it is known which object has to be put back.
    fn may_harm(&self) -> bool {
        self.harmed.is_none() && self.refused.is_none() && !self.is_impaired()
    }

    /// The events in objects that count once the harmed one is put back.
    pub(super) fn behind_harm(&self, objects: &Objects) -> Events {
        match &self.harmed {
            Some((key, bytes)) if is_manifest(key) => objects.events(&objects.named_by(key, bytes)),
            Some((key, _)) if kind_of(key) == Some(Object::Owner) => objects.published(folder_of(key)),
            Some((key, _)) if kind_of(key) == Some(Object::List) => {
                objects.events(objects.current.keys().filter(|other| upload_of(other) == upload_of(key)))
            }
            _ => Events::new(),
        }
    }

    /// Tells the model that a fault has destroyed all that is not left in a file or an object.
    pub(super) fn note_loss(&mut self) {
        let objects = self.objects();
        let mut left = &(&objects.published("") | &self.behind_harm(&objects)) | &self.printed;
        left.extend((1..=3).flat_map(|node| self.events_on(node)));
        self.model.owed = &self.model.owed & &left;
    }

    fn harm(&mut self, key: &str, earlier: Option<Vec<u8>>) {
        let mut store = self.bucket.store.lock();
        let Some(bytes) = store.objects.remove(key) else { return };
        earlier.into_iter().for_each(|earlier| store.put(key, earlier));
        drop(store);
        self.harmed = Some((key.to_owned(), bytes));
        self.note_loss();
    }

    pub(super) fn remove(&mut self, object: Object, choice: usize) {
        let (objects, start) = (self.objects(), self.model.prefix().key(""));
        let named = objects.named(&start);
        let counts = |key: &&String| named.contains(*key) || is_manifest(key) || object == Object::Owner;
        let keys: Vec<&String> =
            objects.keys(&start).filter(|key| kind_of(key) == Some(object)).filter(counts).collect();
        if self.may_harm() && !keys.is_empty() {
            let key = keys[choice % keys.len()];
            self.shell.note(&format!("# Remove the object {key}."));
            self.harm(key, None);
        }
    }

    pub(super) fn go_back(&mut self, choice: usize) {
        let (objects, folder) = (self.objects(), self.folder());
        let Some(key) = objects.keys(&folder).filter(|key| is_manifest(key)).last() else { return };
        let mut earlier: Vec<&Vec<u8>> = Vec::new();
        for version in &objects.versions[key] {
            // Going back abandons the versions in between. The broker deletes their objects once it has uploaded those records again.
            earlier.truncate(earlier.iter().position(|it| *it == version).unwrap_or(usize::MAX));
            earlier.push(version);
        }
        earlier.retain(|it| **it != objects.current[key]);
        if self.may_harm() && !earlier.is_empty() {
            let version = earlier[choice % earlier.len()];
            let (number, end) = (field(version, "number"), field(version, "end_offset"));
            self.shell.note(&format!("# Put number {number} of {key} back, which ends at offset {end}."));
            self.harm(key, Some(version.clone()));
        }
    }

    pub(super) fn fail_uploads(&mut self, object: Object) -> Checked {
        if !self.may_harm() || self.model.cluster.tiering.is_none() {
            return Ok(());
        }
        let is_refused = move |method: &str, key: &str| method == "PUT" && kind_of(key) == Some(object);
        let before = self.unpublished_uploads();
        self.shell.note(&format!("# From here on, the store refuses each {object:?} of the tier."));
        self.bucket.take_requests();
        self.bucket
            .fail(move |it| is_refused(&it.method, &it.key).then_some(Fault::Status(403, "QuotaExceeded")));
        self.refused = Some(object);
        if self.model.cluster.tiering != Some(Tiering::FreesDisks) {
            return Ok(());
        }
        self.produce(Topic::Events, KEYS[0], false, None)?;
        let mut failures = 0;
        self.until("a failed upload is not repeated", |world| {
            failures +=
                world.bucket.take_requests().iter().filter(|it| is_refused(&it.method, &it.key)).count();
            Ok(failures >= FAILED_UPLOADS)
        })?;
        let left = &self.unpublished_uploads() - &before;
        if left.len() > LEFT_UPLOADS_MAX {
            return Err(violation("failed uploads pile up objects", &format!("{left:?}")));
        }
        Ok(())
    }

    fn unpublished_uploads(&self) -> BTreeSet<String> {
        let (objects, folder) = (self.objects(), self.folder());
        let named = objects.named(&folder);
        let unnamed = objects.keys(&folder).filter(|key| !named.contains(*key) && !is_manifest(key));
        unnamed.map(|key| upload_of(key).to_owned()).collect()
    }

    /// An object is put back only if it is still missed, and a manifest only if it has all its objects and no broker has
    /// caught up with it.
    pub(super) fn put_back(&mut self) {
        if self.refused.take().is_some() {
            self.shell.note("# The store takes all objects again.");
            self.bucket.recover();
        }
        let Some((key, bytes)) = self.harmed.take() else { return };
        let objects = self.objects();
        let is_whole =
            || objects.named_by(&key, &bytes).iter().all(|named| objects.current.contains_key(named));
        let is_missed = match objects.current.get(&key) {
            Some(present) if is_manifest(&key) => {
                let order = |it| ["end_offset", "start_offset"].map(|name| field(it, name).as_i64());
                let is_still_earlier = objects.versions[&key].iter().filter(|it| *it == present).count() > 1;
                (is_still_earlier || order(present) < order(&bytes)) && is_whole()
            }
            Some(_) => false,
            // The sweep removes the folder of a deleted topic at once if it has no manifest.
            None if is_manifest(&key) => !key.contains("/tiered/") || is_whole(),
            None => kind_of(&key) == Some(Object::Owner) || objects.named("").contains(&key),
        };
        self.shell.note(&format!(
            "# Put {key} back as it was{}.",
            if is_missed { "" } else { ", if it were missed" }
        ));
        if is_missed {
            self.bucket.store.lock().put(&key, bytes);
        }
        // The disks may be all that had a record meanwhile.
        let folder = folder_of(&key)[self.model.prefix().key("").len()..].to_owned();
        self.model.prefix_mut().forget(&folder);
    }
}

/// The ID that the objects of one segment share.
fn upload_of(key: &str) -> &str {
    key.rsplit('.').nth(1).unwrap_or_default()
}
