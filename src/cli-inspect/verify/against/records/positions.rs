//! Tells whether a group's offsets on the two sides stand before the same record.

/// The offsets of one partition that groups have committed.
#[derive(Debug, Default)]
pub(in crate::verify::against) struct Positions {
    /// For each side and in order: an offset, and the first record between it and the next offset that both sides have. A
    /// record is named by its offset on the first side.
    marks: [Vec<(i64, Option<i64>)>; 2],
}

impl Positions {
    pub(in crate::verify::against) fn watch(&mut self, side: usize, offset: i64) {
        let marks = &mut self.marks[side];
        if let Err(at) = marks.binary_search_by_key(&offset, |(known, _)| *known) {
            marks.insert(at, (offset, None));
        }
    }

    /// Notes that both sides have a record, at these offsets. The calls may come in any order.
    #[inline]
    pub(super) fn add(&mut self, offsets: [i64; 2]) {
        for (marks, offset) in self.marks.iter_mut().zip(offsets) {
            let passed = marks.partition_point(|(mark, _)| *mark <= offset);
            if let Some((_, first)) = marks[..passed].last_mut() {
                *first = Some(first.map_or(offsets[0], |first| first.min(offsets[0])));
            }
        }
    }

    /// Whether these watched offsets are followed by the same common record, or both by none.
    pub(in crate::verify::against) fn are_same(&self, offsets: [i64; 2]) -> bool {
        let next = |side: usize| {
            self.marks[side].iter().filter(|(mark, _)| *mark >= offsets[side]).find_map(|(_, first)| *first)
        };
        next(0) == next(1)
    }
}
