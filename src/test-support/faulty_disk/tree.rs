//! The directory tree. An entry is durable once its directory is synced. Until then, a power failure may keep or lose
//! each change independently; a rename is one atomic change.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path};
use std::sync::Arc;

use nix::libc;

use super::Survival;
use super::contents::Contents;
use super::random::Random;

pub(super) type NodeId = u64;

const ROOT: NodeId = 0;

#[derive(Debug, Clone)]
enum Node {
    Directory(Directory),
    File(File),
}

#[derive(Debug, Clone, Default)]
struct Directory {
    live: BTreeMap<String, NodeId>,
    durable: BTreeMap<String, NodeId>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct File {
    pub(super) contents: Contents,
    pub(super) modified_ms: i64,
}

/// An atomic set of entry changes: the directory, the name, and its new target.
type Change = Vec<(NodeId, String, Option<NodeId>)>;

/// A whole file system. Clones share unchanged nodes.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    nodes: BTreeMap<NodeId, Arc<Node>>,
    next: NodeId,
    /// Unsynced entry changes, oldest first.
    unsynced: Vec<Arc<Change>>,
}

pub(super) fn errno(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}

fn names(path: &Path) -> impl Iterator<Item = &str> {
    path.components().filter_map(|component| match component {
        Component::Normal(name) => name.to_str(),
        _ => None,
    })
}

impl Tree {
    pub(super) fn new() -> Self {
        let root = Arc::new(Node::Directory(Directory::default()));
        Self { nodes: BTreeMap::from([(ROOT, root)]), next: ROOT + 1, unsynced: Vec::new() }
    }

    fn dir(&self, id: NodeId) -> io::Result<&Directory> {
        match self.nodes.get(&id).map(|node| &**node) {
            Some(Node::Directory(dir)) => Ok(dir),
            Some(Node::File(_)) => Err(errno(libc::ENOTDIR)),
            None => Err(errno(libc::ENOENT)),
        }
    }

    pub(super) fn file(&self, id: NodeId) -> io::Result<&File> {
        match self.nodes.get(&id).map(|node| &**node) {
            Some(Node::File(file)) => Ok(file),
            Some(Node::Directory(_)) => Err(errno(libc::EISDIR)),
            None => Err(errno(libc::ENOENT)),
        }
    }

    pub(super) fn file_mut(&mut self, id: NodeId) -> io::Result<&mut File> {
        match self.nodes.get_mut(&id).map(Arc::make_mut) {
            Some(Node::File(file)) => Ok(file),
            Some(Node::Directory(_)) => Err(errno(libc::EISDIR)),
            None => Err(errno(libc::ENOENT)),
        }
    }

    /// Returns `None` if the entry or one of its parent directories is missing.
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<NodeId>> {
        let mut id = ROOT;
        for name in names(path) {
            match self.dir(id)?.live.get(name) {
                Some(next) => id = *next,
                None => return Ok(None),
            }
        }
        Ok(Some(id))
    }

    fn existing(&self, path: &Path) -> io::Result<NodeId> {
        self.find(path)?.ok_or_else(|| errno(libc::ENOENT))
    }

    fn parent(&self, path: &Path) -> io::Result<(NodeId, String)> {
        let name = names(path).last().ok_or_else(|| errno(libc::EINVAL))?;
        let dir = self.existing(path.parent().unwrap_or(Path::new("/")))?;
        self.dir(dir)?;
        Ok((dir, name.to_owned()))
    }

    pub(super) fn is_dir(&self, id: NodeId) -> bool {
        self.dir(id).is_ok()
    }

    /// Each entry's name, and whether it is a directory.
    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<(String, bool)>> {
        let dir = self.dir(self.existing(path)?)?;
        Ok(dir.live.iter().map(|(name, id)| (name.clone(), self.is_dir(*id))).collect())
    }

    fn apply(&mut self, change: Change) {
        for (dir, name, target) in &change {
            let Some(Node::Directory(dir)) = self.nodes.get_mut(dir).map(Arc::make_mut) else { continue };
            match target {
                Some(id) => drop(dir.live.insert(name.clone(), *id)),
                None => drop(dir.live.remove(name)),
            }
        }
        self.unsynced.push(Arc::new(change));
    }

    fn add(&mut self, path: &Path, node: Node) -> io::Result<NodeId> {
        let (dir, name) = self.parent(path)?;
        let id = self.next;
        self.next += 1;
        self.nodes.insert(id, Arc::new(node));
        self.apply(vec![(dir, name, Some(id))]);
        Ok(id)
    }

    pub(super) fn create_file(&mut self, path: &Path, now_ms: i64) -> io::Result<NodeId> {
        self.add(path, Node::File(File { contents: Contents::default(), modified_ms: now_ms }))
    }

    pub(super) fn create_dir(&mut self, path: &Path) -> io::Result<NodeId> {
        self.add(path, Node::Directory(Directory::default()))
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let id = self.existing(from)?;
        let (old_dir, old_name) = self.parent(from)?;
        let (dir, name) = self.parent(to)?;
        if let Some(there) = self.find(to)?
            && self.dir(there).is_ok_and(|there| !there.live.is_empty())
        {
            return Err(errno(libc::ENOTEMPTY));
        }
        self.apply(vec![(old_dir, old_name, None), (dir, name, Some(id))]);
        Ok(())
    }

    /// Removes an entry. A directory must be empty.
    pub(super) fn unlink(&mut self, path: &Path) -> io::Result<()> {
        let id = self.existing(path)?;
        if self.dir(id).is_ok_and(|dir| !dir.live.is_empty()) {
            return Err(errno(libc::ENOTEMPTY));
        }
        let (dir, name) = self.parent(path)?;
        self.apply(vec![(dir, name, None)]);
        Ok(())
    }

    pub(super) fn existing_dir(&self, path: &Path) -> io::Result<NodeId> {
        let id = self.existing(path)?;
        self.dir(id).map(|_| id)
    }

    pub(super) fn sync(&mut self, id: NodeId) {
        match self.nodes.get_mut(&id).map(Arc::make_mut) {
            Some(Node::File(file)) => file.contents.sync(),
            Some(Node::Directory(dir)) => {
                dir.durable = dir.live.clone();
                self.forget_unsynced_names(id);
            }
            None => {}
        }
    }

    /// The effect of a failed directory sync: its changes are marked clean without being written.
    pub(super) fn lose_names(&mut self, path: &Path) -> io::Result<()> {
        let id = self.existing(path)?;
        self.forget_unsynced_names(id);
        Ok(())
    }

    fn forget_unsynced_names(&mut self, id: NodeId) {
        for change in &mut self.unsynced {
            if change.iter().any(|(dir, ..)| *dir == id) {
                Arc::make_mut(change).retain(|(dir, ..)| *dir != id);
            }
        }
        self.unsynced.retain(|change| !change.is_empty());
    }

    /// The file system after a power failure.
    pub(super) fn survive(&self, survival: Survival) -> Self {
        let mut random = Random::new(match survival {
            Survival::Torn(seed) | Survival::Seeded(seed) => seed,
            _ => 0,
        });
        let mut survivor = self.clone();
        survivor.unsynced.clear();
        for node in survivor.nodes.values_mut() {
            if let Node::Directory(dir) = Arc::make_mut(node) {
                dir.live = dir.durable.clone();
            }
        }
        for change in self.surviving_changes(survival, &mut random) {
            survivor.apply(change.as_ref().clone());
        }
        survivor.unsynced.clear();
        survivor.keep_reachable();
        for node in survivor.nodes.values_mut() {
            match Arc::make_mut(node) {
                Node::Directory(dir) => dir.durable = dir.live.clone(),
                Node::File(file) => file.contents = file.contents.survive(survival, &mut random),
            }
        }
        survivor
    }

    fn surviving_changes(&self, survival: Survival, random: &mut Random) -> Vec<Arc<Change>> {
        let all = &self.unsynced;
        match survival {
            Survival::Nothing | Survival::Contents => Vec::new(),
            Survival::Everything | Survival::Names | Survival::Torn(_) => all.clone(),
            Survival::LastEntry => all.last().into_iter().cloned().collect(),
            // Either a prefix, as a journal leaves it, or any subset.
            Survival::Seeded(_) if random.one_in(3) => {
                all[..random.below(all.len() as u64 + 1) as usize].to_vec()
            }
            Survival::Seeded(_) => {
                let of = 2 + random.below(3);
                let keeps_most = random.one_in(2);
                all.iter().filter(|_| random.one_in(of) != keeps_most).cloned().collect()
            }
        }
    }

    fn keep_reachable(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        let mut next = vec![ROOT];
        while let Some(id) = next.pop() {
            let Ok(dir) = self.dir(id) else { continue };
            let children: Vec<NodeId> = dir.live.values().copied().collect();
            next.extend(children.into_iter().filter(|child| reached.insert(*child)));
        }
        self.nodes.retain(|id, _| reached.contains(id));
    }
}
