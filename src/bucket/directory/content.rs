//! The content of one file, as a sequence of pieces that are in the bucket or wait for their upload.

use std::fs;
use std::sync::Arc;

use bytes::Bytes;

use crate::manifest::{self, Object};

#[derive(Debug, Clone)]
pub(super) enum Source {
    /// From a list of files.
    Inline(Bytes),
    Stored(Arc<Object>),
    /// The local file that collects writes. It has no name, and goes with its last piece.
    Staged(Arc<fs::File>),
    Zeros,
}

#[derive(Debug, Clone)]
pub(super) struct Piece {
    /// In the file.
    pub(super) start: u64,
    pub(super) len: u64,
    pub(super) source: Source,
    /// In the source.
    pub(super) position: u64,
}

impl Piece {
    pub(super) fn end(&self) -> u64 {
        self.start + self.len
    }

    pub(super) fn object(&self) -> Option<&Arc<Object>> {
        if let Source::Stored(object) = &self.source { Some(object) } else { None }
    }

    /// Whether `next` follows this in the file and in the same local file.
    fn is_continued_by(&self, next: &Self) -> bool {
        matches!((&self.source, &next.source), (Source::Staged(one), Source::Staged(other)) if Arc::ptr_eq(one, other))
            && self.position + self.len == next.position
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    /// Contiguous from 0, and none is empty.
    pub(super) pieces: Vec<Piece>,
    pub(super) modified_ms: i64,
    /// Whether it has been written since it was loaded or published.
    pub(super) is_changed: bool,
    pub(super) is_removed: bool,
}

impl Content {
    pub(super) fn of(file: &manifest::File) -> Self {
        let mut content = Self { modified_ms: file.modified_ms, ..Self::default() };
        content.push(Source::Inline(file.base64.clone()), 0, file.base64.len() as u64);
        file.objects
            .iter()
            .for_each(|object| content.push(Source::Stored(Arc::clone(object)), 0, object.len()));
        content
    }

    /// The inverse of [`Self::of`], if it is not changed.
    pub(super) fn entry(&self) -> manifest::File {
        let base64 = match self.pieces.first().map(|piece| &piece.source) {
            Some(Source::Inline(bytes)) => bytes.clone(),
            _ => Bytes::new(),
        };
        manifest::File { modified_ms: self.modified_ms, base64, objects: self.whole_objects() }
    }

    /// The objects that the file begins with.
    pub(super) fn whole_objects(&self) -> Vec<Arc<Object>> {
        let whole = |piece: &Piece| piece.object().filter(|object| object.len() == piece.len).cloned();
        self.pieces.iter().map_while(whole).collect()
    }

    pub(super) fn len(&self) -> u64 {
        self.pieces.last().map_or(0, Piece::end)
    }

    /// The index of the piece that has `position`; the number of pieces from the end on.
    pub(super) fn piece_at(&self, position: u64) -> usize {
        self.pieces.partition_point(|piece| piece.end() <= position)
    }

    pub(super) fn push(&mut self, source: Source, position: u64, len: u64) {
        let piece = Piece { start: self.len(), len, source, position };
        match self.pieces.last_mut() {
            _ if len == 0 => {}
            Some(last) if last.is_continued_by(&piece) => last.len += len,
            _ => self.pieces.push(piece),
        }
    }

    /// Ends the file at `len`, and returns what it had after that.
    fn split_off(&mut self, len: u64) -> Vec<Piece> {
        let mut rest = self.pieces.split_off(self.piece_at(len));
        if let Some(first) = rest.first_mut() {
            let kept = len - first.start;
            self.push(first.source.clone(), first.position, kept);
            *first =
                Piece { start: len, len: first.len - kept, position: first.position + kept, ..first.clone() };
        }
        rest
    }

    pub(super) fn set_len(&mut self, len: u64) {
        self.is_changed |= len != self.len();
        self.split_off(len);
        self.push(Source::Zeros, 0, len - self.len());
    }

    /// Replaces the bytes from `start` on by `len` bytes of `source`.
    pub(super) fn write(&mut self, start: u64, source: Source, position: u64, len: u64) {
        let rest = self.split_off(start + len);
        self.set_len(start);
        self.push(source, position, len);
        self.pieces.extend(rest);
        self.is_changed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of(content: &Content) -> Vec<u8> {
        let mut bytes = Vec::new();
        for piece in &content.pieces {
            assert!(piece.start == bytes.len() as u64 && piece.len > 0);
            match &piece.source {
                Source::Inline(all) => bytes.extend(&all[piece.position as usize..][..piece.len as usize]),
                _ => bytes.resize(piece.end() as usize, 0),
            }
        }
        bytes
    }

    #[test]
    fn any_three_writes_and_truncations_give_what_a_file_would_have() {
        let steps: Vec<(usize, usize)> =
            (0..6).flat_map(|start| (0..4).map(move |len| (start, len))).collect();
        for case in 0..steps.len().pow(3) {
            let mut content = Content::default();
            let mut expected = Vec::new();
            for round in 0..3 {
                let (start, len) = steps[case / steps.len().pow(round) % steps.len()];
                let bytes: Vec<u8> = (1..=len as u8).map(|byte| byte + 10 * round as u8).collect();
                if len == 0 {
                    content.set_len(start as u64);
                    expected.resize(start, 0);
                } else {
                    content.write(start as u64, Source::Inline(bytes.clone().into()), 0, len as u64);
                    expected.resize(expected.len().max(start + len), 0);
                    expected[start..start + len].copy_from_slice(&bytes);
                }
                assert_eq!(bytes_of(&content), expected, "case {case}");
            }
        }
    }
}
