//! Suggests the known name that is closest to a mistyped one.

/// The name among `known` with the fewest edits to `name`, and how many they are. Names longer than any
/// key are not compared.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    if name.len() > 200 {
        return None;
    }
    known.map(|candidate| (candidate, strsim::osa_distance(name, candidate))).min_by_key(|(_, edits)| *edits)
}

/// As [`nearest`], but only if it is close enough to be a likely typo.
pub fn suggest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    nearest(name, known).filter(|(_, edits)| *edits <= (name.len() / 3).max(2)).map(|(known, _)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_finds_its_key_and_nonsense_finds_none() {
        let known = ["retention.ms", "retention.bytes"];
        assert_eq!(suggest("retenton.ms", known.into_iter()), Some("retention.ms"));
        assert_eq!(suggest("zookeeper.connect", known.into_iter()), None);
    }
}
