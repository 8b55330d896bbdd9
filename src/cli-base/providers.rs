//! Kafka's `config.providers`: `${NAME:PATH:KEY}` in a value stands for an entry of a properties file, a file in a
//! directory, or an environment variable.
//!
//! Only the commands call this, for their own files, variables and flags. A value that arrives in a request is never
//! resolved, or a client could read the broker's files (CVE-2024-31141).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use klamm_config::properties::{self, Pairs};
use klamm_types::Collect as _;
use regex::Regex;

use crate::java_options::JavaOptions;
use crate::text_file;

const NAMES: &str = "config.providers";
const PREFIX: &str = "config.providers.";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// The system property that lists the classes which may be used.
const ALLOWED_CLASSES: &str = "org.apache.kafka.automatic.config.providers";

enum Provider {
    File(AllowedPaths),
    Directory(AllowedPaths),
    Variable(Option<Regex>),
}

/// Without symbolic links. `None` allows every path.
struct AllowedPaths(Option<Vec<PathBuf>>);

/// Replaces the references in `lists`, which are in order of increasing precedence, and removes the providers' own
/// settings. Returns warnings.
///
/// Kafka leaves a reference that it cannot resolve as it is, which would make it a guessable password. Here it is an error.
/// A reference to a provider that is not configured gets a warning.
pub fn resolve<const N: usize>(lists: [&mut Pairs; N], java: &JavaOptions) -> Result<Vec<String>, String> {
    resolve_strictly(lists, java, |_| false)
}

/// As [`resolve`], but a reference to a provider that is not configured is an error in the keys that `is_strict` selects.
pub fn resolve_strictly<const N: usize>(
    mut lists: [&mut Pairs; N],
    java: &JavaOptions,
    is_strict: impl Fn(&str) -> bool,
) -> Result<Vec<String>, String> {
    let effective: BTreeMap<String, String> =
        lists.iter().flat_map(|list| list.iter().cloned()).collect_map();
    let mut settings = effective.clone();
    settings.retain(|key, _| key.starts_with(PREFIX));
    let mut providers = BTreeMap::new();
    let mut warnings = Vec::new();
    let names = effective.get(NAMES).map_or("", String::as_str).split(',').map(str::trim);
    for name in names.filter(|name| !name.is_empty()) {
        let mut take = |end: &str| settings.remove(&format!("{PREFIX}{name}.{end}"));
        if let Some(class) = take("class") {
            let provider = Provider::new(class.trim(), take, java);
            providers.insert(name, provider.map_err(|why| format!("{PREFIX}{name}: {why}"))?);
        } else if !providers.contains_key(name) {
            warnings.push(format!("{NAMES}: {name} has no effect without {PREFIX}{name}.class"));
        }
    }
    let unused = |key| format!("{key} has no effect: no provider in {NAMES} has such a setting");
    warnings.extend(settings.keys().map(unused));
    for (key, value) in &effective {
        let Some(name) = unknown_provider(value, &providers) else { continue };
        let remedy = format!("list {name} in {NAMES}, and set {PREFIX}{name}.class");
        if is_strict(key) {
            return Err(format!(
                "{key}: no provider resolves ${{{name}:…}}, so this text would be the password: {remedy}"
            ));
        }
        warnings.push(format!("{key}: no provider resolves ${{{name}:…}}, so it is used as text: {remedy}"));
    }
    for list in &mut lists {
        list.retain(|(key, _)| !key.starts_with(PREFIX));
        for (key, value) in list.iter_mut() {
            match replace(value, &providers) {
                Ok(resolved) => *value = resolved,
                Err(why) if effective.get(key) == Some(value) => return Err(format!("{key}: {why}")),
                // It is overridden.
                Err(_) => {}
            }
        }
    }
    Ok(warnings)
}

/// The value of a setting that is needed before the `others`, which configure the providers.
pub(crate) fn resolve_one(setting: (String, String), others: &Pairs) -> Result<String, String> {
    let mut own = vec![setting];
    if own[0].1.contains("${") {
        let mut providers = others.iter().filter(|(key, _)| key.starts_with(NAMES)).cloned().collect();
        resolve([&mut providers, &mut own], &JavaOptions::from_environment())?;
    }
    Ok(own.pop().map(|(_, value)| value).unwrap_or_default())
}

/// The name in the first reference to a provider that is not configured.
fn unknown_provider<'a>(value: &'a str, providers: &BTreeMap<&str, Provider>) -> Option<&'a str> {
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    let mut names =
        value.split("${").skip(1).filter_map(|open| Some(open.split_once('}')?.0.split_once(':')?.0));
    names.find(|name| is_name(name.trim()) && !providers.contains_key(*name))
}

/// What a provider returns is not searched for further references.
fn replace(value: &str, providers: &BTreeMap<&str, Provider>) -> Result<String, String> {
    let mut resolved = String::new();
    let mut rest = value;
    while let Some((before, (reference, after))) =
        rest.split_once("${").and_then(|(before, open)| Some((before, open.split_once('}')?)))
    {
        resolved.push_str(before);
        let known =
            reference.split_once(':').and_then(|(name, location)| Some((providers.get(name)?, location)));
        match known {
            Some((provider, location)) => {
                let (path, key) = location.split_once(':').unwrap_or(("", location));
                let found = provider.get(path, key);
                resolved += &found.map_err(|why| format!("cannot resolve ${{{reference}}}: {why}"))?;
            }
            None => resolved.extend(["${", reference, "}"]),
        }
        rest = after;
    }
    Ok(resolved + rest)
}

impl Provider {
    fn new(
        class: &str,
        mut take: impl FnMut(&str) -> Option<String>,
        java: &JavaOptions,
    ) -> Result<Self, String> {
        if java.property(ALLOWED_CLASSES).is_some_and(|list| !list.split(',').any(|it| it == class)) {
            return Err(format!("{class} is not in the list of -D{ALLOWED_CLASSES} (KAFKA_OPTS)"));
        }
        let mut paths = || AllowedPaths::new(&take("param.allowed.paths").unwrap_or_default());
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => paths().map(Self::File),
            Some("DirectoryConfigProvider") => paths().map(Self::Directory),
            Some("EnvVarConfigProvider") => {
                // Compiled alone first, so that a stray parenthesis cannot undo the anchors.
                let whole = |pattern: String| {
                    Regex::new(&pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")))
                };
                let pattern = take("param.allowlist.pattern").map(whole).transpose();
                pattern.map(Self::Variable).map_err(|error| format!("allowlist.pattern: {error}"))
            }
            _ => Err(format!(
                "{class} is a Java class, which klamm cannot run; it has {PACKAGE}FileConfigProvider, \
                DirectoryConfigProvider and EnvVarConfigProvider"
            )),
        }
    }

    fn get(&self, path: &str, key: &str) -> Result<String, String> {
        match self {
            Self::Variable(_) if !path.is_empty() => Err("expected ${PROVIDER:VARIABLE}".to_owned()),
            Self::Variable(Some(allowed)) if !allowed.is_match(key) => {
                Err("the variable does not match the provider's allowlist.pattern".to_owned())
            }
            Self::Variable(_) => std::env::var(key).map_err(|error| error.to_string()),
            _ if path.is_empty() => Err("expected ${PROVIDER:PATH:KEY}".to_owned()),
            Self::File(allowed) => {
                // A syntax error is not quoted, because the file holds secrets.
                let pairs = properties::parse(&read(&allowed.check(path)?)?)
                    .map_err(|_| "the file has a malformed \\u escape".to_owned())?;
                let found = pairs.into_iter().rfind(|(name, _)| name == key);
                found.map(|(_, value)| value).ok_or_else(|| "the file has no such key".to_owned())
            }
            Self::Directory(_) if key.contains('/') => Err("the key must be a file name".to_owned()),
            Self::Directory(allowed) => read(&allowed.check(path)?.join(key)),
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    text_file::decode(&fs::read(path).map_err(|error| error.to_string())?)
}

impl AllowedPaths {
    fn new(list: &str) -> Result<Self, String> {
        let real = |path: &str| {
            if path.starts_with('/') {
                fs::canonicalize(path).map_err(|error| format!("allowed.paths: {path}: {error}"))
            } else {
                Err(format!("allowed.paths: {path:?} is not an absolute path"))
            }
        };
        let paths = || list.split(',').map(str::trim).map(real).collect();
        (!list.trim().is_empty()).then(paths).transpose().map(Self)
    }

    fn check(&self, path: &str) -> Result<PathBuf, String> {
        let Some(allowed) = &self.0 else { return Ok(path.into()) };
        let real = fs::canonicalize(path).map_err(|error| error.to_string())?;
        if allowed.iter().any(|root| real.starts_with(root)) {
            Ok(real)
        } else {
            Err("the path is outside the provider's allowed.paths".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves one value, with `@` for a folder that has `open/` and, outside the allowed paths, `opener/`.
    fn resolved(value: &str, options: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        for name in ["open", "opener"] {
            fs::create_dir(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join("words"), "a=1\na=s\\u00e9same\nb:c=${v:PATH}\nb\\:c=2")
                .unwrap();
        }
        fs::write(dir.path().join("open/word"), "one\ntwo\n").unwrap();
        std::os::unix::fs::symlink("../opener", dir.path().join("open/link")).unwrap();
        let text = format!(
            "{NAMES}=f, d,v\n{PREFIX}f.class={PACKAGE}FileConfigProvider\n{PREFIX}f.param.allowed.paths=@/open\n\
            {PREFIX}d.class={PACKAGE}DirectoryConfigProvider\n{PREFIX}d.param.allowed.paths=@/open\n\
            {PREFIX}v.class={PACKAGE}EnvVarConfigProvider\n{PREFIX}v.param.allowlist.pattern=HOM|PATH.*\n\
            key=${{f:/overridden:a}}"
        );
        let placed = |text: &str| text.replace('@', dir.path().to_str().unwrap());
        let mut file = properties::parse(&placed(&text)).unwrap();
        let mut flags = vec![("key".to_owned(), placed(value))];
        assert_eq!(resolve([&mut file, &mut flags], &JavaOptions::parse(options))?, [""; 0]);
        assert_eq!(file.len(), 2, "the providers' own settings are removed");
        Ok(flags.remove(0).1)
    }

    #[test]
    fn references_are_replaced_once() {
        for (value, expected) in [
            ("<${f:@/open/words:a}|${f:@/open/words:b:c}>", "<sésame|2>"),
            ("${f:@/open/words:b}", "c=${v:PATH}"),
            ("${d:@/open:word}", "one\ntwo\n"),
            ("${v:PATH}", &std::env::var("PATH").unwrap()),
            ("${v} ${v:", "${v} ${v:"),
        ] {
            assert_eq!(resolved(value, "").as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_reference_that_is_missing_or_not_allowed_is_an_error() {
        for (value, word) in [
            ("${f:@/open/words:z}", "no such key"),
            ("${f:@/opener/words:a}", "allowed.paths"),
            ("${f:@/open/../opener/words:a}", "allowed.paths"),
            ("${f:@/open/link/words:a}", "allowed.paths"),
            ("${d:@/opener:words}", "allowed.paths"),
            ("${d:@/open:../opener/words}", "file name"),
            ("${d:@/open:none}", "No such file"),
            ("${v:HOME}", "allowlist.pattern"),
            ("${v:PATH_OF_NOTHING}", "not found"),
        ] {
            let message = resolved(value, "").unwrap_err();
            assert!(
                message.starts_with("key: cannot resolve") && message.contains(word),
                "{value}: {message}"
            );
        }
        let message = resolved("", &format!("-D{ALLOWED_CLASSES}=none")).unwrap_err();
        assert!(message.contains("FileConfigProvider is not in the list"), "{message}");
    }
}
