//! The manual stays readable: guides are short, no table cell is a paragraph, and the index lists every page.
//!
//! The index decides what is a guide: every page that it links above its heading `Reference`.

use std::fs;
use std::path::{Path, PathBuf};

use super::markdown::{Page, manual, root};

const INDEX: &str = "docs/README.md";
/// As `wc -w` counts them, with examples and markup.
const GUIDE_WORDS_MAX: usize = 900;
const CELL_WORDS_MAX: usize = 29;
const README_LINKS_MAX: usize = 12;

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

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

fn long_cells(page: &Page) -> Vec<String> {
    let rows = page.prose.iter().filter(|line| line.starts_with('|')).map(|row| row.replace("\\|", "/"));
    let cells = rows.flat_map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>());
    cells.filter(|cell| cell.split_whitespace().count() > CELL_WORDS_MAX).collect()
}

#[test]
fn guides_are_short() {
    let index = read(INDEX);
    let (above_reference, _) = index.split_once("\n## Reference\n").unwrap();
    let guides = linked_pages(&Page::parse(Path::new(INDEX), above_reference));
    assert!(guides.contains(&PathBuf::from("docs/tour.md")), "{guides:?}");
    let lengths = guides.iter().map(|path| (path, read(path).split_whitespace().count()));
    let long: Vec<_> = lengths.filter(|(_, words)| *words > GUIDE_WORDS_MAX).collect();
    assert!(
        long.is_empty(),
        "over {GUIDE_WORDS_MAX} words; split it, or move details to docs/reference: {long:?}"
    );
}

#[test]
fn no_table_cell_is_a_paragraph() {
    let mut long = Vec::new();
    for page in pages_for_users() {
        long.extend(long_cells(&page).iter().map(|cell| format!("{}: {cell}", page.path.display())));
    }
    assert!(long.is_empty(), "over {CELL_WORDS_MAX} words; use a list or a paragraph:\n{}", long.join("\n"));
}

#[test]
fn an_escaped_bar_does_not_end_a_cell() {
    let half = "word ".repeat(CELL_WORDS_MAX);
    let count = |row: String| long_cells(&Page::parse(Path::new("page"), &row)).len();
    assert_eq!(count(format!("| {half}| {half}|")), 0);
    assert_eq!(count(format!("| {half}\\| {half}|")), 1);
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
