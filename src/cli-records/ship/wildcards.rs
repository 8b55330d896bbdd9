//! Matches names and finds paths as a shell does. The `glob` crate's own search fails at names that are not UTF-8.

use std::path::{Path, PathBuf};
use std::{fs, io};

const OPTIONS: glob::MatchOptions = glob::MatchOptions {
    case_sensitive: true,
    require_literal_separator: false,
    require_literal_leading_dot: true,
};
const CLASSES: [(&str, &str); 8] = [
    ("[:alnum:]", "0-9A-Za-z"),
    ("[:alpha:]", "A-Za-z"),
    ("[:blank:]", " \t"),
    ("[:digit:]", "0-9"),
    ("[:lower:]", "a-z"),
    ("[:space:]", " \t-\r"),
    ("[:upper:]", "A-Z"),
    ("[:xdigit:]", "0-9A-Fa-f"),
];

/// A pattern for one name. As in a shell, `*` leaves out hidden files.
pub(super) struct Wildcards(glob::Pattern);

impl Wildcards {
    pub(super) fn new(text: &str) -> anyhow::Result<Self> {
        let mut text = text.replace("[^", "[!");
        for (class, ranges) in CLASSES {
            // Outside of brackets, a class is a set of its letters.
            if text.find(class).is_some_and(|at| text[..at].rfind('[') > text[..at].rfind(']')) {
                text = text.replace(class, ranges);
            }
        }
        anyhow::ensure!(
            !text.contains("[[:"),
            "this class is not supported; list its characters, as in [0-9]"
        );
        Ok(Self(glob::Pattern::new(&text).map_err(|error| anyhow::anyhow!(error.msg))?))
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.0.matches_with(name, OPTIONS)
    }
}

pub(super) fn has_wildcards(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// The paths that `pattern` matches. A folder that cannot be listed is represented by a path in it.
pub(super) fn find(pattern: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = vec![PathBuf::new()];
    for part in Path::new(pattern).iter().map(|part| part.to_string_lossy()) {
        if !has_wildcards(&part) {
            paths = paths.iter().map(|path| path.join(&*part)).collect();
        } else if part == "**" {
            paths = with_all_below(paths)?;
        } else {
            let wildcards = Wildcards::new(&part)?;
            paths = paths.iter().flat_map(|folder| matches_in(folder, &wildcards, &part)).collect();
        }
    }
    Ok(paths)
}

fn with_all_below(mut paths: Vec<PathBuf>) -> anyhow::Result<Vec<PathBuf>> {
    let visible = Wildcards::new("*")?;
    let mut next = 0;
    while let Some(folder) = paths.get(next) {
        let below = matches_in(folder, &visible, "*");
        paths.extend(below.into_iter().filter(|path| path.is_dir()));
        next += 1;
    }
    Ok(paths)
}

fn matches_in(folder: &Path, wildcards: &Wildcards, text: &str) -> Vec<PathBuf> {
    match fs::read_dir(Path::new(".").join(folder)) {
        Ok(entries) => {
            let names = entries.flatten().map(|entry| entry.file_name());
            names
                .filter(|name| wildcards.matches(&name.to_string_lossy()))
                .map(|name| folder.join(name))
                .collect()
        }
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Vec::new()
        }
        Err(_) => vec![folder.join(text)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_mean_what_they_mean_in_a_shell() {
        for (pattern, matched, other) in [
            ("app[^0-9].log", "appx.log", "app1.log"),
            ("app[!0-9].log", "appx.log", "app1.log"),
            ("app[[:digit:]].log", "app1.log", "appd.log"),
            ("app[^[:digit:][:upper:]].log", "appx.log", "appX.log"),
            ("*.log", "a.log", ".a.log"),
        ] {
            let wildcards = Wildcards::new(pattern).unwrap();
            assert!(wildcards.matches(matched) && !wildcards.matches(other), "{pattern}");
        }
        assert!(Wildcards::new("[[:punct:]]").is_err());
    }
}
