//! Links, source paths and metric names in the documentation refer to things that exist.

use super::markdown::{Page, manual, pages_in, root};

fn all_pages() -> Vec<Page> {
    let mut pages = manual();
    pages
        .extend(["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "packages/README.md"].map(Page::read));
    pages
}

/// Whether a heading has this anchor, by GitHub's rules.
fn has_anchor(page: &Page, anchor: &str) -> bool {
    page.prose.iter().filter(|line| line.starts_with('#')).any(|heading| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || ['-', '_'].contains(c)).eq(anchor.chars())
    })
}

fn resolves(page: &Page, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.path.clone() } else { page.path.with_file_name(file) };
    root().join(&path).exists() && (anchor.is_empty() || has_anchor(&Page::read(path), anchor))
}

#[test]
fn relative_links_resolve() {
    let mut broken = Vec::new();
    for page in all_pages() {
        let targets = page.link_targets().filter(|target| !resolves(&page, target));
        broken.extend(targets.map(|target| format!("{}: {target}", page.path.display())));
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

/// A relative path with at least one slash. Patterns such as `src/<crate>` and `*.txt` are not paths.
fn is_source_path(span: &str) -> bool {
    span.contains('/')
        && span.starts_with(|c: char| c.is_ascii_lowercase() || c == '.')
        && span.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
}

/// Paths are relative to the root or to `src/`, and a module's `.rs` may be left out.
fn source_exists(path: &str) -> bool {
    [root().join(path), root().join("src").join(path)]
        .iter()
        .any(|path| path.exists() || (path.extension().is_none() && path.with_extension("rs").exists()))
}

#[test]
fn source_paths_exist() {
    let mut pages = pages_in("docs/internals");
    pages.extend(["ARCHITECTURE.md", "CONTRIBUTING.md"].map(Page::read));
    let mut missing = Vec::new();
    for page in &pages {
        let paths = page.code_spans().filter(|span| is_source_path(span) && !source_exists(span));
        missing.extend(paths.map(|path| format!("{}: {path}", page.path.display())));
    }
    assert!(missing.is_empty(), "no such file or directory:\n{}", missing.join("\n"));
}

#[test]
fn metrics_in_alerts_exist() {
    for page in ["docs/servers/monitoring.md", "docs/reference/alerts.md", "docs/reference/metrics.md"]
        .map(Page::read)
    {
        let words = page
            .code_spans()
            .flat_map(|span| span.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '*'));
        let has_prefix = |word: &&str| ["kafka_", "klamm_", "process_"].iter().any(|it| word.starts_with(it));
        for name in words.filter(has_prefix).filter(|word| !word.ends_with(['_', '*'])) {
            let name = name.strip_suffix("_bucket").unwrap_or(name);
            let commands = [
                include_str!("../../../../src/cli-copy/copying/metrics.rs"),
                include_str!("../../../../src/cli-monitor/metrics/page.rs"),
            ];
            let exists = klamm_server::metric_definitions()
                .any(|metric| metric.name == name || metric.labels.contains(&name))
                || commands.iter().any(|source| source.contains(&format!("\"{name}\"")));
            assert!(exists, "{}: there is no metric {name}", page.path.display());
        }
    }
}
