//! Decides whether a file will get more, which is what a last line without a line ending waits for.

use klamm_cli_base::format::input::RECORD_IDLE;
use klamm_types::plural;

use super::Shipping;
use super::evidence::Basis;
use super::family_look::FamilyLook;
use super::notice::Notice;
use super::position::Position;
use crate::write::rotation;

/// A rotated file that has not changed for this long is finished, even if no newer one has content. The bytes that wait in
/// any other are reported then.
const IDLE_MS: i64 = 60_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Ending {
    /// Whether nothing will be added to the file.
    pub(super) is_finished: bool,
    /// Whether `--flush` sends its last line anyway.
    pub(super) is_flushed: bool,
    /// Whether a newer file has content.
    pub(super) has_successor: bool,
    pub(super) idle_ms: i64,
    /// How long its unsent bytes have waited. That is longer than it has been idle if it grows behind an open quote.
    waited_ms: i64,
    /// Where they begin.
    sent_bytes: u64,
    /// Whether the command looks again by itself.
    pub(super) follows: bool,
}

impl Ending {
    /// That of the entry at `index`, which has `position`.
    pub(super) fn of(
        look: &FamilyLook,
        index: usize,
        position: &Position,
        shipping: &Shipping,
        now_ms: i64,
    ) -> Self {
        let idle_ms = look.entries[index].file.stamp.idle_ms(now_ms).max(0);
        let waited_ms = position.waiting_since_ms.map_or(0, |since_ms| now_ms - since_ms).max(idle_ms);
        Self {
            is_finished: is_finished(look, index, position, idle_ms >= IDLE_MS),
            is_flushed: shipping
                .flush
                .is_some_and(|flush| u128::from(waited_ms.unsigned_abs()) >= flush.as_millis()),
            has_successor: look.entries[index + 1..].iter().any(|it| it.file.stamp.size > 0),
            idle_ms,
            waited_ms,
            sent_bytes: position.sent_bytes,
            follows: shipping.follows,
        }
    }

    pub(super) fn takes_last_line(self) -> bool {
        self.is_finished || self.is_flushed
    }

    /// Whether a record of several lines ends although no other has begun.
    pub(super) fn ends_joined_record(self) -> bool {
        u128::from(self.idle_ms.unsigned_abs()) >= RECORD_IDLE.as_millis()
    }

    /// Whether reading the file can send anything.
    pub(super) fn has_work(self, position: &Position, joins_lines: bool) -> bool {
        let may_end = self.takes_last_line() || (joins_lines && self.ends_joined_record());
        !position.is_read || (position.unsent_bytes() > 0 && may_end)
    }

    /// The warning for bytes that have waited long, after the file has been read.
    pub(super) fn waiting(self, path: &std::path::Path, position: &Position) -> Option<Notice> {
        // The bytes that waited before this reading may have been sent by it.
        let has_waited =
            self.idle_ms >= IDLE_MS || (self.waited_ms >= IDLE_MS && position.sent_bytes == self.sent_bytes);
        (position.is_read && position.unsent_bytes() > 0 && has_waited).then(|| {
            Notice::Warning(format!(
                "{}: the {} after line {} are not sent: they have waited for more than a minute for the end of their \
                 record; '--flush' sends them",
                path.display(),
                plural(position.unsent_bytes(), "byte"),
                position.sent_lines
            ))
        })
    }
}

/// A name proves little: `web.2.log` may be the file of a second program beside `web.log`.
fn is_finished(look: &FamilyLook, index: usize, position: &Position, is_idle: bool) -> bool {
    let entry = &look.entries[index];
    let stamp = entry.file.stamp;
    let successor = look.entries[index + 1..].iter().map(|it| it.file.stamp).find(|it| it.size > 0);
    if position.is_live {
        return false;
    }
    if rotation::is_compressed(entry.file.name()) {
        let is_made_of_known = matches!(entry.basis, Basis::Time | Basis::Rotation);
        let is_left = successor.is_some_and(|next| look.has_rotated || stamp.modified_ns < next.modified_ns);
        return is_idle || is_made_of_known || is_left || stamp.has_kept_time();
    }
    match successor {
        _ if !entry.file.is_rotated => false,
        None => is_idle,
        Some(_) if position.was_current && (look.has_rotated || is_idle) => true,
        Some(next) if position.was_current || look.has_rotated => stamp.modified_ns <= next.modified_ns,
        Some(next) => {
            let is_earlier = stamp.modified_ns < next.modified_ns;
            let is_left = entry.basis == Basis::New
                && stamp.precedes(next)
                && !stamp.has_kept_time()
                && !rotation::may_be_second_program(entry.file.name(), &look.root);
            is_left || (is_earlier && (is_idle || next.created_ns.is_none()))
        }
    }
}
