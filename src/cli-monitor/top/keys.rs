//! Decodes key presses from terminal input.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    Character(char),
    /// Ctrl with this lowercase letter.
    Control(char),
    Enter,
    Escape,
    Tab,
    BackTab,
    Backspace,
    Up,
    Down,
    Left,
    Right,
    PageUp,
    PageDown,
    Home,
    End,
    /// An unrecognized key.
    Other,
}

/// Decodes the bytes of one read. An escape byte that starts no sequence is the Escape key; invalid UTF-8 is `Other`.
pub fn read(bytes: &[u8]) -> Vec<Key> {
    let mut keys = Vec::new();
    let mut rest = bytes;
    while let Some((&first, more)) = rest.split_first() {
        let (key, left) = match first {
            0x1b if matches!(more.first(), Some(b'[' | b'O')) => sequence(&more[1..]),
            0x1b => (Key::Escape, more),
            b'\r' | b'\n' => (Key::Enter, more),
            b'\t' => (Key::Tab, more),
            0x08 | 0x7f => (Key::Backspace, more),
            0x01..=0x1a => (Key::Control(char::from(first + b'a' - 1)), more),
            _ => {
                let chunk = rest.utf8_chunks().next();
                let character = chunk.and_then(|chunk| chunk.valid().chars().next());
                let length = character.map_or(1, char::len_utf8);
                (character.map_or(Key::Other, Key::Character), &rest[length..])
            }
        };
        keys.push(key);
        rest = left;
    }
    keys
}

/// Decodes an escape sequence: parameter bytes, then one final byte.
fn sequence(bytes: &[u8]) -> (Key, &[u8]) {
    let end = bytes.iter().position(|byte| (0x40..=0x7e).contains(byte));
    let Some(end) = end else { return (Key::Other, &[]) };
    let key = match (&bytes[..end], bytes[end]) {
        (_, b'A') => Key::Up,
        (_, b'B') => Key::Down,
        (_, b'C') => Key::Right,
        (_, b'D') => Key::Left,
        (_, b'H') | (b"1" | b"7", b'~') => Key::Home,
        (_, b'F') | (b"4" | b"8", b'~') => Key::End,
        (_, b'Z') => Key::BackTab,
        (b"5", b'~') => Key::PageUp,
        (b"6", b'~') => Key::PageDown,
        _ => Key::Other,
    };
    (key, &bytes[end + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_keys_in_one_read_are_decoded() {
        let typed = "j\x1b[A\x1bOB\x1b[6~\x1b[1;5C\x1b[15~ä\x03\r\x1b";
        let keys = [
            Key::Character('j'),
            Key::Up,
            Key::Down,
            Key::PageDown,
            Key::Right,
            Key::Other,
            Key::Character('ä'),
            Key::Control('c'),
            Key::Enter,
            Key::Escape,
        ];
        assert_eq!(read(typed.as_bytes()), keys);
        assert_eq!(read(b"\xff\x1b["), [Key::Other, Key::Other]);
    }
}
