//! Splits a partly typed command line into words as a shell would, without running anything on it.

/// Marks the cursor in a word. No argument can contain it.
pub(super) const CURSOR: char = '\0';

#[derive(Debug, Default)]
pub(super) struct Line {
    /// Without quotes, and with `~` and variables expanded. The word at the cursor ends with [`CURSOR`].
    pub(super) words: Vec<String>,
    /// The quote that is open at the cursor.
    quote: Option<char>,
    /// Whether the cursor follows a backslash.
    is_escaping: bool,
}

impl Line {
    pub(super) fn split(typed: &str, rest: &str, variable: impl Fn(&str) -> Option<String>) -> Self {
        let text = format!("{typed}{CURSOR}{rest}");
        let mut line = Self::default();
        let mut characters = text.chars().peekable();
        let mut word = None::<String>;
        let mut quote = None;
        while let Some(character) = characters.next() {
            let added = match (character, quote) {
                (CURSOR, _) => {
                    line.quote = quote;
                    CURSOR.to_string()
                }
                (' ' | '\t' | '\n', None) => {
                    line.words.extend(word.take());
                    continue;
                }
                ('\'' | '"', _) if quote.is_none_or(|open| open == character) => {
                    quote = quote.xor(Some(character));
                    String::new()
                }
                (_, Some('\'')) => character.to_string(),
                ('\\', _) => match characters.next_if(|next| *next != CURSOR) {
                    Some('\n') => continue,
                    Some(next) if quote.is_none() || "$`\"\\".contains(next) => next.to_string(),
                    Some(next) => format!("\\{next}"),
                    None => {
                        line.is_escaping = true;
                        String::new()
                    }
                },
                ('~', None)
                    if word.is_none() && characters.peek().is_none_or(|next| "/ ".contains(*next)) =>
                {
                    variable("HOME").unwrap_or_default()
                }
                ('$', _)
                    if characters
                        .peek()
                        .is_some_and(|next| next.is_ascii_alphabetic() || "_{".contains(*next)) =>
                {
                    let has_braces = characters.next_if_eq(&'{').is_some();
                    let is_in_name = |next: &char| next.is_ascii_alphanumeric() || *next == '_';
                    let name: String = std::iter::from_fn(|| characters.next_if(is_in_name)).collect();
                    characters.next_if(|next| has_braces && *next == '}');
                    variable(&name).unwrap_or_default()
                }
                _ => character.to_string(),
            };
            word.get_or_insert_default().push_str(&added);
        }
        line.words.extend(word);
        for word in &mut line.words {
            word.truncate(word.find(CURSOR).map_or(word.len(), |cursor| cursor + 1));
        }
        line
    }

    /// `text` as it must be inserted at the cursor, since bash inserts completions unquoted. `None` if it cannot follow the
    /// backslash before the cursor.
    pub(super) fn quote_for_bash(&self, text: &str) -> Option<String> {
        let quoted = text.chars().map(|character| match (character, self.quote) {
            ('\'', Some('\'')) => "'\\''".to_owned(),
            ('!', Some('"')) => "\"\\!\"".to_owned(),
            ('$' | '`' | '"' | '\\', Some('"')) => format!("\\{character}"),
            (_, None)
                if character.is_ascii()
                    && !character.is_alphanumeric()
                    && !"-_.,:/@%+=".contains(character) =>
            {
                format!("\\{character}")
            }
            _ => character.to_string(),
        });
        let quoted: String = quoted.collect();
        if self.is_escaping { quoted.strip_prefix('\\').map(str::to_owned) } else { Some(quoted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(typed: &str, rest: &str) -> Line {
        Line::split(typed, rest, |name| ["HOME", "D"].contains(&name).then(|| format!("/{name}")))
    }

    #[test]
    fn quotes_are_removed_and_variables_expanded() {
        let line = split(r#"klamm  -d ~/a\ b "$D/x" ${D}y '$D' a~ $(rm x) -g 'bil"#, "ling' -e");
        let words =
            ["klamm", "-d", "/HOME/a b", "/D/x", "/Dy", "$D", "a~", "$(rm", "x)", "-g", "bil\0", "-e"];
        assert_eq!(line.words, words);
        assert_eq!(split("klamm consume ", " -d d").words, ["klamm", "consume", "\0", "-d", "d"]);
    }

    #[test]
    fn an_inserted_name_is_quoted_for_its_place() {
        let name = "a b'$(c)!";
        assert_eq!(split("x ", "").quote_for_bash(name).unwrap(), r"a\ b\'\$\(c\)\!");
        assert_eq!(split("x '", "").quote_for_bash(name).unwrap(), r"a b'\''$(c)!");
        assert_eq!(split("x \"", "").quote_for_bash(name).unwrap(), r#"a b'\$(c)"\!""#);
        assert_eq!(split("x a\\", "").quote_for_bash(" b").unwrap(), " b");
        assert_eq!(split("x a\\", "").quote_for_bash("b"), None);
    }
}
