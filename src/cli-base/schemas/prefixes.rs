//! Compares the prefixes of a topic's records while a file decodes them.
//!
//! Only a registry knows what a schema ID or the position of a message stands for, since its file may be another version or have
//! another order. But one type has only one position, so a topic with two has records of another type.

use klamm_schemas::prefix::{Claim, Position, SchemaId};

use super::files::{Content, MessageType, SchemaFile};
use super::from_file::Choice;
use super::side::Side;
use crate::changes::Changes;
use crate::output::{error_directly, warn_directly};

/// Those of one topic's keys or values.
#[derive(Clone, Default)]
pub(super) struct Prefixes {
    /// `None` until a record has been decoded as Protobuf.
    pub(super) last_choice: Option<Choice>,
    first_id: Option<SchemaId>,
    has_second_id: bool,
    /// The position of the records that fit: that of the first record, and the file's own once they have differed.
    indexes: Option<Position>,
    rank: Option<Position>,
}

impl Prefixes {
    /// Fails if the record at `place` has another type than `file`.
    pub(super) fn check(
        &mut self,
        claim: &Claim,
        file: &SchemaFile,
        side: Side,
        place: impl Fn() -> String,
        changes: &Changes,
    ) -> Result<(), String> {
        match (claim, &file.content) {
            (Claim::Position(position), Content::Message(chosen)) => {
                return self.check_position(position, chosen, place, changes);
            }
            (Claim::AvroId(id), _) => {
                if self.first_id.is_none() && changes.admit() {
                    self.first_id = Some(*id);
                }
                if let Some(first) = self.first_id
                    && *id != first
                    && changes.raise(&mut self.has_second_id)
                {
                    warn_directly(file.worded(format!(
                        "{} has the schema ID {id}, and earlier records have {first}; '{}' reads both as {}, which is \
                         right only if they have the same fields in the same order; '--schemas URL' uses each record's own schema",
                        place(),
                        side.schema_flag(),
                        file.name
                    )));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_position(
        &mut self,
        position: &Position,
        chosen: &MessageType,
        place: impl Fn() -> String,
        changes: &Changes,
    ) -> Result<(), String> {
        let (fitting, remedy) = match position {
            Position::Indexes(_) => (&mut self.indexes, "'--schemas URL' uses each record's own type"),
            Position::Rank(_) => (&mut self.rank, "give the registered file, and name no message"),
        };
        if fitting.as_ref() == Some(position) {
            return Ok(());
        }
        let own = match (position, chosen.rank) {
            (Position::Indexes(_), _) => Position::Indexes(chosen.indexes.clone()),
            (Position::Rank(_), Some(rank)) => Position::Rank(rank),
            (Position::Rank(_), None) => return Ok(()),
        };
        let name = &chosen.name;
        if fitting.as_ref() != Some(&own) && !changes.admit() {
            return Ok(());
        }
        let Some(earlier) = fitting else {
            if *position != own {
                warn_directly(format_args!(
                    "{} has {position}, but {name} has {own} in its file; it is read as {name}, which is right only if the \
                     registered file has another order; {remedy}",
                    place()
                ));
            }
            *fitting = Some(position.clone());
            return Ok(());
        };
        if *earlier != own {
            error_directly(format_args!(
                "{} has {position}, so the topic has several types, and the earlier records with {earlier} were probably \
                 misread as {name}; {remedy}",
                place()
            ));
            own.clone_into(earlier);
        }
        if *position == own {
            return Ok(());
        }
        Err(format!("its prefix has {position}, and {name} has {own}"))
    }
}
