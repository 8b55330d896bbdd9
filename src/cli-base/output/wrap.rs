//! Wraps messages for a terminal. No line break is put into a word or a quotation, so paths and commands can be copied.

use unicode_width::UnicodeWidthStr as _;

/// What a continued line begins with.
const INDENT: &str = "  ";
/// Continues a command in bash, zsh and fish.
const CONTINUATION: &str = " \\";

/// Wraps one line, which may have styles. A message has its remedies after semicolons, and each begins a line.
pub(super) fn wrapped(message: &str, screen: usize) -> String {
    if plain(message).width() <= screen {
        return message.to_owned();
    }
    let words: Vec<&str> = message.split(' ').collect();
    let plain_words: Vec<String> = words.iter().map(|word| plain(word)).collect();
    let mut page = Page::new(screen);
    let mut depth = 0_usize;
    let mut at = 0;
    while at < words.len() {
        let follows_colon = at > 0 && plain_words[at - 1].ends_with(':');
        let bare_command = bare_command_length(&plain_words[at..], screen).filter(|_| follows_colon);
        let end = at + bare_command.or_else(|| quotation_length(&plain_words[at..])).unwrap_or(1);
        let unit = words[at..end].join(" ");
        depth = (depth + unit.matches('(').count()).saturating_sub(unit.matches(')').count());
        let clause_end = unit.strip_suffix(';').filter(|_| depth == 0 && end < words.len());
        if plain_words[at].trim_start_matches('(') == "'klamm" {
            page.add_command(clause_end.unwrap_or(&unit));
        } else {
            page.add(" ", clause_end.unwrap_or(&unit));
        }
        if clause_end.is_some() {
            page.break_line();
        }
        at = end;
    }
    page.text
}

/// Puts as many of `items` on each line as fit.
pub(super) fn packed(items: &[String], screen: usize) -> String {
    let mut page = Page::new(screen);
    for item in items {
        page.add("  ", item);
    }
    page.text
}

fn plain(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

/// The number of words in a command that has no quotes, and so ends its message. A long text without flags is prose about klamm.
fn bare_command_length(words: &[String], screen: usize) -> Option<usize> {
    let is_short = || INDENT.len() + words.join(" ").width() <= screen;
    let is_command =
        words.first()? == "klamm" && (words.iter().any(|word| word.starts_with('-')) || is_short());
    is_command.then_some(words.len())
}

/// The number of words in the single quotes that the first word opens.
fn quotation_length(words: &[String]) -> Option<usize> {
    let first = words.first()?.trim_start_matches('(').strip_prefix('\'')?;
    let mut quotes = ShellQuotes::default();
    let mut inside = std::iter::once(first).chain(words[1..].iter().map(String::as_str));
    inside.position(|word| quotes.read(word)).map(|last| last + 1)
}

/// Follows the quotes that [`klamm_types::Suggestion`] puts around values: `"…"` and `$'…'`.
#[derive(Default)]
struct ShellQuotes {
    open: Option<char>,
}

impl ShellQuotes {
    /// Returns whether `word` has the single quote that ends the whole command.
    fn read(&mut self, word: &str) -> bool {
        let mut characters = word.chars().peekable();
        let mut is_at_start = true;
        while let Some(character) = characters.next() {
            match (character, self.open) {
                ('\\', _) => _ = characters.next(),
                (_, Some(quote)) if character == quote => self.open = None,
                ('"', None) => self.open = Some('"'),
                ('$', None) if is_at_start => self.open = characters.next_if_eq(&'\''),
                ('\'', None) if !characters.peek().is_some_and(|next| next.is_alphanumeric()) => return true,
                _ => {}
            }
            is_at_start = character == '=';
        }
        false
    }
}

struct Page {
    text: String,
    screen: usize,
    column: usize,
    is_line_empty: bool,
}

impl Page {
    fn new(screen: usize) -> Self {
        Self { text: String::new(), screen: screen.max(1), column: 0, is_line_empty: true }
    }

    fn break_line(&mut self) {
        self.text.extend(["\n", INDENT]);
        self.column = INDENT.len();
        self.is_line_empty = true;
    }

    /// What is too long for any line stays where it is, and the terminal folds it.
    fn add(&mut self, gap: &str, unit: &str) {
        let width = plain(unit).width();
        if !self.has_room(gap.len() + width)
            && (INDENT.len() + width <= self.screen || self.column > self.screen / 2)
        {
            self.break_line();
        }
        self.append(gap, unit);
    }

    /// A command that is too long for any line is continued between its words, as in a shell.
    fn add_command(&mut self, command: &str) {
        if INDENT.len() + plain(command).width() <= self.screen {
            return self.add(" ", command);
        }
        if !self.is_line_empty {
            self.break_line();
        }
        let mut quotes = ShellQuotes::default();
        let mut words = Vec::<String>::new();
        for word in command.split(' ') {
            match words.last_mut() {
                Some(last) if quotes.open.is_some() => last.extend([" ", word]),
                _ => words.push(word.to_owned()),
            }
            quotes.read(word);
        }
        for word in words {
            if !self.has_room(1 + plain(&word).width() + CONTINUATION.len()) {
                self.text.push_str(CONTINUATION);
                self.break_line();
            }
            self.append(" ", &word);
        }
    }

    fn has_room(&self, width: usize) -> bool {
        self.is_line_empty || self.column + width <= self.screen
    }

    fn append(&mut self, gap: &str, unit: &str) {
        let gap = if self.is_line_empty { "" } else { gap };
        self.text.extend([gap, unit]);
        self.column += gap.len() + plain(unit).width();
        if self.column > self.screen {
            self.column = (self.column - 1) % self.screen + 1;
        }
        self.is_line_empty = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_has_its_remedy_on_the_next_line() {
        let message = "the log's end is lost (a; b); run 'x; y'";
        assert_eq!(wrapped(message, 80), message);
        assert_eq!(wrapped(message, 30), "the log's end is lost (a; b)\n  run 'x; y'");
    }

    #[test]
    fn styles_take_no_room_and_wide_characters_take_two_columns() {
        assert_eq!(wrapped("\x1b[1merror:\x1b[0m 日本 a b", 11), "\x1b[1merror:\x1b[0m 日本\n  a b");
    }

    #[test]
    fn a_command_is_continued_only_between_its_words() {
        assert_eq!(
            wrapped(r#"run 'klamm verify "a' b; c" $'d\n e'' now"#, 18),
            "run\n  'klamm verify \\\n  \"a' b; c\" \\\n  $'d\\n e'' now"
        );
        assert_eq!(wrapped("do: klamm erase t --execute", 12), "do: klamm erase t --execute");
    }
}
