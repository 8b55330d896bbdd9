//! The commands that messages suggest. Pasted into a shell, they reach the cluster or directory that the user has named.

use std::ffi::OsStr;
use std::fmt;
use std::sync::OnceLock;

/// A [`Suggestion`] from the words after `klamm`, with `{}` for each value: `suggest!("groups reset {} --to {}", group, offset)`.
/// Positional arguments come before flags. Words in capitals are placeholders that the user replaces.
#[macro_export]
macro_rules! suggest {
    ($template:literal $(, $value:expr)* $(,)?) => {
        $crate::Suggestion::new($template, &[$(&$value),*])
    };
}

static PROCESS_TARGET: OnceLock<TargetFlags> = OnceLock::new();

/// The `-d`, or the `-b` and `-F`, that select a directory or a cluster. `-X` is never among them, because it may be a password.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TargetFlags(Vec<String>);

impl TargetFlags {
    pub fn with(mut self, flag: &str, value: impl AsRef<OsStr>) -> Self {
        let value = value.as_ref();
        let word = value.to_str().map_or_else(|| shell_word(value), |text| shell_word(without_login(text)));
        let separator = if value.as_encoded_bytes().starts_with(b"-") { '=' } else { ' ' };
        self.0.push(format!("{flag}{separator}{word}"));
        self
    }

    /// Those of the running command.
    pub fn of_process() -> Self {
        PROCESS_TARGET.get().cloned().unwrap_or_default()
    }

    /// Makes these the flags of every suggestion that has no others. Only the first call has an effect.
    pub fn set_for_process(self) {
        PROCESS_TARGET.get_or_init(|| self);
    }
}

/// A command line of klamm. It is displayed in single quotes.
#[derive(Debug, Clone)]
pub struct Suggestion {
    words: Vec<String>,
    /// The positional arguments from the first that looks like a flag. They follow `--`.
    last_words: Vec<String>,
    target: TargetFlags,
    piped_into: Option<Box<Self>>,
}

impl Suggestion {
    /// See [`suggest!`]. The command gets the process's target, unless the template has `-d` or `-b`.
    pub fn new(template: &str, values: &[&dyn fmt::Display]) -> Self {
        debug_assert_eq!(template.matches("{}").count(), values.len(), "{template}");
        let target = TargetFlags::of_process();
        let mut command = Self { words: Vec::new(), last_words: Vec::new(), target, piped_into: None };
        let mut values = values.iter();
        let mut is_among_flags = false;
        for word in template.split(' ') {
            let is_flag = is_like_a_flag(word);
            is_among_flags |= is_flag;
            if matches!(word, "-d" | "-b") {
                command.target = TargetFlags::default();
            }
            let text = fill(word, &mut values);
            if !is_among_flags {
                command.add_argument(&text);
            } else if let Some(flag) = command.words.last_mut()
                && !is_flag
                && is_like_a_flag(&text)
            {
                *flag = format!("{flag}={}", shell_word(text));
            } else {
                command.words.push(shell_word(text));
            }
        }
        command
    }

    /// Adds positional arguments whose number varies.
    pub fn with_arguments(mut self, arguments: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        arguments.into_iter().for_each(|argument| self.add_argument(&argument.to_string()));
        self
    }

    /// Adds flags and their values, one word each.
    pub fn with_flags(mut self, words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.words.extend(words.into_iter().map(shell_word));
        self
    }

    /// For a command on what may be another cluster or directory than the process's.
    pub fn at(self, target: &TargetFlags) -> Self {
        Self { target: target.clone(), ..self }
    }

    /// For a command whose arguments name its files.
    pub fn without_target(self) -> Self {
        self.at(&TargetFlags::default())
    }

    pub fn piped_into(self, next: Self) -> Self {
        Self { piped_into: Some(Box::new(next)), ..self }
    }

    /// The command without quotes around it, for the end of a line.
    pub fn line(&self) -> String {
        let mut line = format!("klamm {}", [&self.words[..], &self.target.0].concat().join(" "));
        if !self.last_words.is_empty() {
            line = format!("{line} -- {}", self.last_words.join(" "));
        }
        match &self.piped_into {
            Some(next) => format!("{line} | {}", next.line()),
            None => line,
        }
    }

    fn add_argument(&mut self, text: &str) {
        if is_like_a_flag(text) || !self.last_words.is_empty() {
            self.last_words.push(shell_word(text));
        } else {
            self.words.push(shell_word(text));
        }
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}'", self.line())
    }
}

fn is_like_a_flag(word: &str) -> bool {
    word.starts_with('-') && word != "-"
}

fn fill(word: &str, values: &mut std::slice::Iter<'_, &dyn fmt::Display>) -> String {
    let mut parts = word.split("{}");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for (part, value) in parts.zip(values) {
        text.push_str(&without_login(&value.to_string()));
        text.push_str(part);
    }
    text
}

/// `text` with `…` in place of the `USER:PASSWORD` of a URL.
pub fn without_login(text: &str) -> String {
    if let Some((scheme, rest)) = text.split_once("://")
        && let Some((login, place)) = rest.rsplit_once('@')
        && login.split('/').next().is_some_and(|user| user.contains(':'))
    {
        return format!("{scheme}://…@{place}");
    }
    text.to_owned()
}

/// `text` as one word for a shell. It gets double quotes, because a message puts the whole command in single ones.
pub fn shell_word(text: impl AsRef<OsStr>) -> String {
    let text = text.as_ref();
    let is_plain = |character: char| character.is_alphanumeric() || "/.,:_-+@=".contains(character);
    match text.to_str() {
        // zsh expands a word that begins with `=`.
        Some(text) if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) => {
            text.to_owned()
        }
        Some(text) if !text.contains(char::is_control) => in_double_quotes(text),
        _ => format!("$'{}'", text.as_encoded_bytes().escape_ascii()),
    }
}

fn in_double_quotes(text: &str) -> String {
    let mut word = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '$' | '\\' => word.extend(['\\', character]),
            // Within quotes, bash would keep the backslash before the first, and fish before the second.
            '!' | '`' => word.extend(['"', '\\', character, '"']),
            _ => word.push(character),
        }
    }
    word + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(path: &str) -> TargetFlags {
        TargetFlags::default().with("-d", path)
    }

    #[test]
    fn values_and_the_target_are_quoted() {
        let command = suggest!("configs set group:{} a={}", "my group", 1).at(&directory("$x"));
        assert_eq!(command.to_string(), r#"'klamm configs set "group:my group" a=1 -d "\$x"'"#);
    }

    #[test]
    fn a_value_that_looks_like_a_flag_stays_a_value() {
        let command = suggest!("groups reset {} {} --shift-by {} --execute", "-g", "t", -1);
        assert_eq!(
            command.at(&directory("-x")).line(),
            "klamm groups reset --shift-by=-1 --execute -d=-x -- -g t"
        );
    }

    #[test]
    fn the_login_in_a_url_is_not_repeated() {
        let url = "s3://key:se/cret@logs/a";
        let line = suggest!("restore {}", url).at(&directory(url)).line();
        assert_eq!(line, r#"klamm restore "s3://…@logs/a" -d "s3://…@logs/a""#);
    }
}
