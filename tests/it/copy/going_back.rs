//! A backup in a bucket whose manifest is replaced by an earlier version, and what a run that fails leaves there.

use crate::support::bucket::{Bucket, Fault};
use crate::support::{CommandOutput, Server, run, run_with_input};

const MANIFEST: &str = "p/copied/manifest.json";

struct Scene {
    source: Server,
    bucket: Bucket,
}

impl Scene {
    fn backed_up() -> Self {
        let scene = Self { source: Server::start(&[]), bucket: Bucket::start() };
        scene.produce("a\n");
        scene.run("backup s3://b/p").succeeded();
        scene
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.bucket.command(&format!("{line} -b {}", self.source.address())))
    }

    fn produce(&self, lines: &str) {
        run_with_input(&mut self.bucket.command(&format!("produce t -b {}", self.source.address())), lines)
            .succeeded();
    }

    fn manifest(&self) -> Vec<u8> {
        self.bucket.store.lock().objects[MANIFEST].clone()
    }

    fn put_back(&self, manifest: Vec<u8>) {
        self.bucket.store.lock().objects.insert(MANIFEST.to_owned(), manifest);
    }

    /// Lets a run claim the backup, and fail at the next object whose key ends like this.
    fn fail_at(&self, ending: &'static str) {
        let mut is_claimed = false;
        self.bucket.fail(move |request| {
            let fails = is_claimed && request.method == "PUT" && request.key.ends_with(ending);
            is_claimed |= request.method == "PUT" && request.key == MANIFEST;
            fails.then_some(Fault::Status(403, "AccessDenied"))
        });
        self.run("backup s3://b/p").failed(1);
        self.bucket.recover();
    }
}

#[test]
fn the_objects_of_later_manifests_are_never_deleted() {
    for is_previous_version in [false, true] {
        let scene = Scene::backed_up();
        let (mut earlier, before) = (scene.manifest(), scene.bucket.keys());
        scene.produce("b\n");
        scene.run("backup s3://b/p").succeeded();
        if is_previous_version {
            earlier = as_claimed(&earlier);
        }
        let own = Vec::from_iter(scene.bucket.keys().into_iter().filter(|key| !before.contains(key)));
        scene.run("offsets trim t:0=end --execute").succeeded();
        scene.put_back(earlier);
        assert!(scene.run("backup s3://b/p").failed(3).contains("They are never deleted"));
        for _ in 0..3 {
            scene.bucket.age_garbage(MANIFEST);
            scene.run("backup s3://b/p").succeeded();
        }
        assert!(own.iter().any(|key| key.ends_with(".log")), "{own:?}");
        assert!(own.iter().all(|key| scene.bucket.keys().contains(key)), "{own:?}");
    }
}

/// The manifest with which the next run begins.
fn as_claimed(manifest: &[u8]) -> Vec<u8> {
    let mut manifest: serde_json::Value = serde_json::from_slice(manifest).unwrap();
    manifest["number"] = (manifest["number"].as_u64().unwrap() + 1).into();
    manifest["is_open"] = true.into();
    manifest.as_object_mut().unwrap().shift_remove("crc32c");
    let text = manifest.to_string();
    let covered = text.strip_suffix('}').unwrap();
    format!("{covered},\"crc32c\":{}}}\n", crc32c::crc32c(covered.as_bytes())).into()
}

#[test]
fn the_uploads_of_a_run_that_has_failed_are_deleted_by_the_next() {
    let scene = Scene::backed_up();
    let published = scene.bucket.keys();
    scene.produce("b\n");
    scene.fail_at(MANIFEST);
    let abandoned = Vec::from_iter(scene.bucket.keys().into_iter().filter(|key| !published.contains(key)));
    assert!(abandoned.iter().any(|key| key.ends_with(".log")), "{abandoned:?}");
    let next = scene.run("backup s3://b/p");
    assert!(next.code == Some(0) && !next.err.contains("never deleted"), "{next:?}");
    assert!(!abandoned.iter().any(|key| scene.bucket.keys().contains(key)));
}
