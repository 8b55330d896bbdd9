//! Counts in messages: "1 partition", "3 partitions".

use std::fmt::Display;

/// `count` and `noun`, which gets an `s` unless the count is 1.
pub fn plural(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 11].map(|count| plural(count, "line")), ["0 lines", "1 line", "11 lines"]);
    }
}
