//! Reads the repository's Markdown pages and splits them into prose and fenced blocks.

use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub struct Page {
    /// Relative to the repository's root.
    pub path: PathBuf,
    /// The lines outside fenced blocks.
    pub prose: Vec<String>,
    pub blocks: Vec<Block>,
}

pub struct Block {
    /// The line number of the opening fence.
    pub line: usize,
    pub language: String,
    /// The line above the fence is `<!-- not run: REASON -->`.
    pub is_marked_not_run: bool,
    pub lines: Vec<String>,
}

impl Page {
    pub fn read(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        let text = fs::read_to_string(root().join(path));
        Self::parse(path, &text.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
    }

    pub fn parse(path: &Path, text: &str) -> Self {
        let mut page = Self { path: path.to_owned(), prose: Vec::new(), blocks: Vec::new() };
        let mut open: Option<Block> = None;
        for (line, text) in (1..).zip(text.lines()) {
            match (text.strip_prefix("```"), &mut open) {
                (Some(_), Some(_)) => page.blocks.extend(open.take()),
                (None, Some(block)) => block.lines.push(text.to_owned()),
                (Some(language), None) => {
                    let is_marked_not_run =
                        page.prose.last().is_some_and(|above| above.starts_with("<!-- not run: "));
                    open = Some(Block {
                        line,
                        language: language.to_owned(),
                        is_marked_not_run,
                        lines: Vec::new(),
                    });
                    // Keeps one marker from covering two adjacent blocks.
                    page.prose.push(String::new());
                }
                (None, None) => page.prose.push(text.to_owned()),
            }
        }
        assert!(open.is_none(), "{}: a fenced block is not closed", path.display());
        page
    }

    /// The targets of the relative links in the prose.
    pub fn link_targets(&self) -> impl Iterator<Item = &str> {
        let after_brackets = self.prose.iter().flat_map(|line| line.split("](").skip(1));
        after_brackets
            .filter_map(|rest| Some(rest.split_once(')')?.0))
            .filter(|target| !target.contains("://"))
    }

    /// The text between backticks in the prose.
    pub fn code_spans(&self) -> impl Iterator<Item = &str> {
        self.prose.iter().flat_map(|line| line.split('`').skip(1).step_by(2))
    }
}

/// The pages in a directory and its subdirectories.
pub fn pages_in(directory: impl AsRef<Path>) -> Vec<Page> {
    let directory = directory.as_ref();
    let entries = fs::read_dir(root().join(directory)).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| directory.join(entry.unwrap().file_name())).collect();
    paths.sort();
    let mut pages = Vec::new();
    for path in paths {
        if root().join(&path).is_dir() {
            pages.extend(pages_in(path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(Page::read(path));
        }
    }
    pages
}

/// The README and everything in `docs/`.
pub fn manual() -> Vec<Page> {
    let mut pages = pages_in("docs");
    pages.push(Page::read("README.md"));
    pages
}
