//! One look at the files: lists them, finds their positions, and sends what is new.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::exit::in_one_line;
use klamm_types::{Order as _, plural};

use super::content::Changed;
use super::listing::{self, Listed, Listing};
use super::matching::{Matched, Matcher};
use super::position::{Family, Position};
use super::send::Sending;
use super::{Setback, Shipper};
use crate::produce::feed::Structure;

/// A rotated file that has not changed for this long is finished, even if no newer one has content.
const FINISHED_MS: i64 = 60_000;
/// A file that has left its directory is read until it has not changed for this long.
const HELD_MS: i64 = 5_000;
const HELD_FILES_MAX: usize = 256;

impl Shipper<'_, '_> {
    /// Returns false if a file has changed its name or was truncated meanwhile, so that another look is needed.
    pub(super) fn round(&mut self) -> anyhow::Result<bool> {
        let began = self.run.clock.elapsed();
        let listing = listing::list(&self.shipping.patterns, &self.store.stored.families)?;
        let now_ms = self.run.clock.now_ms();
        let matched = Matcher { stored: &self.store.stored, held: &self.held, now_ms }.run(&listing);
        if !self.is_settled(&listing, &matched)? {
            return Ok(false);
        }
        self.look_time = self.run.clock.elapsed().saturating_sub(began);
        let mut families = Vec::new();
        let mut is_complete = true;
        for (root, matched) in matched {
            match matched {
                Ok(matched) => {
                    self.accept(&root, &listing[&root], &matched);
                    families.push((root, matched));
                }
                Err(error) => {
                    is_complete = false;
                    self.report_problem(&root, &error);
                }
            }
        }
        let is_first_run =
            self.shipping.patterns.iter().any(|it| !self.store.stored.has_pattern(&it.absolute));
        // Only then do the rotated files of the first run count as old.
        if is_complete {
            self.note_patterns();
        }
        // Otherwise the run after a kill would be the first again, and leave out what has been rotated since.
        if is_first_run {
            self.commit()?;
        }
        self.hold(&families, now_ms);
        families.order_by_key(|(_, matched)| matched.files.last().map(|(file, _)| file.stamp.modified_ns));
        let mut is_settled = true;
        for (root, mut matched) in families {
            match self.send_family(&root, &mut matched) {
                Ok(()) => drop(self.problems.remove(&root)),
                Err(error) if error.is::<Setback>() => return Err(error),
                Err(error) if error.is::<Changed>() => is_settled = false,
                Err(error) => self.report_problem(&root, &error),
            }
        }
        Ok(is_settled)
    }

    /// Whether the files were not rotated between the listing and the end of the matching.
    fn is_settled(
        &self,
        listing: &Listing,
        matched: &BTreeMap<PathBuf, anyhow::Result<Matched>>,
    ) -> anyhow::Result<bool> {
        if matched.values().any(|matched| matched.as_ref().is_err_and(|error| error.is::<Changed>())) {
            return Ok(false);
        }
        let rotated = matched.iter().filter_map(|(root, matched)| Some((root, matched.as_ref().ok()?)));
        let rotated: Vec<_> = rotated.filter(|(_, matched)| matched.has_rotated).collect();
        if rotated.is_empty() {
            return Ok(true);
        }
        let again = listing::list(&self.shipping.patterns, &self.store.stored.families)?;
        let identities = |listed: &Listed| -> Vec<(PathBuf, u64)> {
            listed.files.iter().map(|file| (file.path.clone(), file.stamp.inode)).collect()
        };
        Ok(rotated.into_iter().all(|(root, matched)| {
            let current = matched.files.last().filter(|(file, _)| !file.is_rotated);
            again.get(root).map(identities).unwrap_or_default() == identities(&listing[root])
                && current.is_none_or(|(file, position)| file.still_has(position).unwrap_or(false))
        }))
    }

    /// Stores what the matching has found, and reports the files that are gone.
    fn accept(&mut self, root: &Path, listed: &Listed, matched: &Matched) {
        let mut patterns = listed.patterns.clone();
        for path in &listed.stored {
            patterns
                .extend(self.store.stored.families.get(path).into_iter().flat_map(|it| it.patterns.clone()));
            if path != root {
                self.store.set_family(path.clone(), Family::default());
            }
        }
        // The files of a glob are expected to come and go.
        let is_named = !matched.gone.is_empty()
            && self.shipping.patterns.iter().any(|it| patterns.contains(&it.absolute) && !it.is_glob());
        let family = Family { patterns: patterns.into_iter().collect(), files: positions_of(matched) };
        self.store.set_family(root.to_owned(), family);
        matched.warnings.iter().for_each(|warning| self.run.output.warn(warning));
        for position in &matched.gone {
            let path = root.with_file_name(&position.name);
            let Position { sent_lines, .. } = position;
            if position.unsent_bytes() > 0 {
                self.report_loss(format_args!(
                    "{}: at least {} after line {sent_lines} were not sent: the file was deleted or truncated, and no \
                     rotated file beside it has them",
                    path.display(),
                    plural(position.unsent_bytes(), "byte")
                ));
            } else if path == root && (is_named || root.exists()) && !has_copy(matched, position) {
                let what = if root.exists() { "truncated or replaced" } else { "deleted or moved away" };
                self.run.output.warn(format_args!(
                    "{} was {what}, and no rotated file beside it has its lines; any that were added \
                     after line {sent_lines} are lost",
                    path.display()
                ));
            }
        }
    }

    /// Keeps files open, so that their last lines can be read after they are deleted.
    fn hold(&mut self, families: &[(PathBuf, Matched)], now_ms: i64) {
        let mut before = std::mem::take(&mut self.held);
        let files = families.iter().flat_map(|(_, matched)| &matched.files).filter(|_| self.shipping.follows);
        let mut active: Vec<_> = files
            .filter(|(file, position)| {
                !file.is_rotated || position.has_work() || file.stamp.idle_ms(now_ms) < HELD_MS
            })
            .collect();
        active.order_by_key(|(file, _)| std::cmp::Reverse(file.stamp.modified_ns));
        for (file, _) in active.into_iter().take(HELD_FILES_MAX) {
            let open = before.remove(&file.stamp.inode).or_else(|| file.open_file().ok().map(Arc::new));
            self.held.extend(open.map(|open| (file.stamp.inode, open)));
        }
    }

    fn send_family(&mut self, root: &Path, matched: &mut Matched) -> anyhow::Result<()> {
        let count = matched.files.len();
        for index in 0..count {
            let mut content = None;
            let was_unsent = matched.files[index].1.sent_bytes == 0;
            while !self.run.is_over() && (content.is_some() || matched.files[index].1.has_work()) {
                let (file, position) = &mut matched.files[index];
                let is_left = index + 1 < count || file.stamp.idle_ms(self.run.clock.now_ms()) >= FINISHED_MS;
                let mut sending = Sending { is_finished: file.is_rotated && is_left, file, position };
                let sent = self.send(&mut sending, content.take());
                // What was appended before an error is in the transaction.
                let patterns =
                    self.store.stored.families.get(root).map(|it| it.patterns.clone()).unwrap_or_default();
                self.store.set_family(root.to_owned(), Family { patterns, files: positions_of(matched) });
                content = sent?;
                if content.is_none() {
                    break;
                }
                self.commit()?;
            }
            if was_unsent {
                self.warn_of_new_header(matched, index);
            }
        }
        Ok(())
    }

    /// A program that does not know of the rotation writes no header, so a row has been taken for one.
    fn warn_of_new_header(&mut self, matched: &Matched, index: usize) {
        let (file, position) = &matched.files[index];
        let before = matched.files[..index].last().map(|(_, position)| position).or(matched.missing.last());
        let differs = before.is_some_and(|it| !it.fingerprint.has_first_line_of(&position.fingerprint));
        if differs && position.sent_bytes > 0 && matches!(self.run.feed.structure, Some(Structure::Csv(_))) {
            self.run.output.warn(format_args!(
                "{}: its first row is taken as the header, but differs from that of the file before it; each rotated \
                 file needs a header, so do not use copytruncate",
                file.path.display()
            ));
        }
    }

    /// Reports why a family cannot be sent, unless that was the reason the last time too.
    fn report_problem(&mut self, root: &Path, error: &anyhow::Error) {
        let text = in_one_line(error);
        self.outcome.has_failed = true;
        if self.problems.insert(root.to_owned(), text.clone()).as_ref() != Some(&text) {
            self.run.output.error(text);
        }
    }
}

fn positions_of(matched: &Matched) -> Vec<Position> {
    matched.missing.iter().chain(matched.files.iter().map(|(_, position)| position)).cloned().collect()
}

/// Whether a rotated file has the start of what was sent.
fn has_copy(matched: &Matched, gone: &Position) -> bool {
    let new = matched.files.iter().filter(|(file, position)| file.is_rotated && position.sent_lines == 0);
    new.into_iter().any(|(file, _)| file.head().is_ok_and(|head| gone.fingerprint.begins_like(head)))
}
