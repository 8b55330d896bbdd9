//! Reads the files of `/proc` that have one named number on each line.

/// The number after `name` at the start of a line.
pub fn number(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_by_the_whole_word() {
        let text = "cancelled_write_bytes: 1\nwrite_bytes: 4096\nVmRSS:\t  12 kB\n";
        assert_eq!(number(text, "write_bytes:"), Some(4096));
        assert_eq!(number(text, "VmRSS:"), Some(12));
        assert_eq!(number(text, "VmSize:"), None);
    }
}
