//! The disk of a preview, compared with a real one.

use std::fs;
use std::io::{self, IoSlice};
use std::path::Path;

use klamm_storage::disk::{Access, OverlayDisk, read_small};
use klamm_storage::{Disk, RealDisk};

use crate::support::random::{Random, sampled};
use crate::support::stored::files_in;

fn change(disk: &dyn Disk, root: &Path, random: &mut Random) -> io::Result<()> {
    let [dir, other_dir] = [(); 2].map(|()| root.join(["a", "a.b", "c"][random.below(3)]));
    let [file, other_file] = [&dir, &other_dir].map(|dir| dir.join(["x", "y"][random.below(2)]));
    let position = random.below(60) as u64;
    match random.below(24) {
        0 => disk.remove_dir(&dir),
        1 => disk.remove_file(&file),
        2 => disk.open(&file, Access::Replace).map(drop),
        3 | 4 => disk.create_dir(&dir),
        5 | 6 if disk.stat(&other_dir)?.is_none() => disk.rename(&dir, &other_dir),
        7 | 8 => disk.rename(&file, &other_file),
        9..=11 => disk.open(&file, Access::Write)?.set_len(position),
        _ => {
            let bytes = Vec::from_iter((0..random.below(12)).map(|_| random.next() as u8));
            disk.open(&file, Access::Create)?.write_at(&mut [IoSlice::new(&bytes); 2], position)
        }
    }
}

fn contents(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in disk.list(dir).unwrap() {
        let path = dir.join(&entry.name);
        found.push(if entry.is_dir {
            format!("{}/{:?}", entry.name, contents(disk, &path))
        } else {
            format!("{} {:?}", entry.name, read_small(disk, &path).unwrap())
        });
    }
    found.sort();
    found
}

#[test]
fn an_overlay_behaves_like_a_real_disk_and_changes_no_file() {
    let mut random = Random::new();
    for _ in 0..sampled(20, 1_000) {
        let [changed, overlaid] = [(); 2].map(|()| {
            let root = tempfile::tempdir().unwrap();
            fs::create_dir(root.path().join("a")).unwrap();
            fs::write(root.path().join("a/x"), Vec::from_iter(1..50)).unwrap();
            root
        });
        let before = files_in(overlaid.path());
        let (real, overlay) = (RealDisk::new(), OverlayDisk::new());
        for _ in 0..40 {
            let seed = random.next();
            let step = |disk: &dyn Disk, root: &Path| {
                let random = &mut Random::from_seed(seed);
                let outcome = change(disk, root, random).map_err(|error| error.kind());
                // Not always, because the overlay treats a file that it has opened differently.
                (outcome, random.one_in(4).then(|| contents(disk, root)))
            };
            assert_eq!(step(&*overlay, overlaid.path()), step(&*real, changed.path()));
        }
        assert_eq!(files_in(overlaid.path()), before);
    }
}
