//! The index of the manual lists every page.

use std::path::PathBuf;

use super::markdown::{Page, manual};

const INDEX: &str = "docs/README.md";
const README_LINKS_MAX: usize = 12;

fn pages_for_users() -> impl Iterator<Item = Page> {
    manual().into_iter().filter(|page| !page.path.starts_with("docs/internals"))
}

/// The other pages that a page links to, each once.
fn linked_pages(page: &Page) -> Vec<PathBuf> {
    let files = page.link_targets().filter_map(|target| target.split('#').next());
    let mut paths: Vec<PathBuf> = files.map(|file| page.path.with_file_name(file)).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    paths.sort();
    paths.dedup();
    paths
}

#[test]
fn the_index_lists_every_page() {
    let listed = linked_pages(&Page::read(INDEX));
    let paths = pages_for_users().map(|page| page.path).filter(|path| !path.ends_with("README.md"));
    let missing: Vec<_> = paths.filter(|path| !listed.contains(path)).collect();
    assert!(missing.is_empty(), "{INDEX} has no link to {missing:?}");
}

#[test]
fn the_readme_links_to_the_index_and_few_other_pages() {
    let linked = linked_pages(&Page::read("README.md"));
    assert!(linked.contains(&PathBuf::from(INDEX)), "{linked:?}");
    assert!(linked.len() <= README_LINKS_MAX, "leave the full list to {INDEX}: {linked:?}");
}
