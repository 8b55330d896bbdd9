//! The bare words that name fields, in flags that also take jq expressions.

/// The jq expression for a word such as `level` or `user.id`; `None` for any other text.
pub fn field_expression(word: &str) -> Option<String> {
    let is_word = word.starts_with(|first: char| first.is_alphabetic() || "_@".contains(first))
        && word.chars().all(|it| it.is_alphanumeric() || "_@-.".contains(it));
    if !is_word {
        return None;
    }
    if !word.contains('.') {
        return Some(format!(".\"{word}\""));
    }
    // Logs have both nested fields and names with dots.
    let nested = word.replace('.', "\".\"");
    Some(format!("if isobject and has(\"{word}\") then .\"{word}\" else .\"{nested}\" end"))
}
