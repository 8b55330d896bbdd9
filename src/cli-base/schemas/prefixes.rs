//! Compares the prefixes of a topic's records while a file decodes them.
//!
//! Only a registry knows what a schema ID or the indexes of a message stand for, since its file may be another version or have another
//! order. But one type has only one list of indexes, so a topic with two has records of another type.

use klamm_schemas::prefix::SchemaId;

use super::files::SchemaFile;
use super::side::Side;
use crate::output::{error_directly, warn_directly};

/// What a record says about its type, which a file can neither confirm nor refute.
pub(super) enum Prefix {
    Indexes(Vec<usize>),
    AvroId(SchemaId),
}

/// Those of one topic's keys or values.
#[derive(Default)]
pub(super) struct Prefixes {
    first_id: Option<SchemaId>,
    has_second_id: bool,
    /// The indexes of the records that fit: those of the first record, and the file's own once they have differed.
    indexes: Option<Vec<usize>>,
}

impl Prefixes {
    /// Fails if the record at `place` has another type than `file`.
    pub(super) fn check(
        &mut self,
        prefix: Prefix,
        file: &SchemaFile,
        side: Side,
        place: impl Fn() -> String,
    ) -> Result<(), String> {
        match prefix {
            Prefix::Indexes(indexes) => return self.check_indexes(indexes, file, place),
            Prefix::AvroId(id) => {
                let first = *self.first_id.get_or_insert(id);
                if id != first && !std::mem::replace(&mut self.has_second_id, true) {
                    warn_directly(format_args!(
                        "{} has the schema ID {id}, and earlier records have {first}; '{}' reads both as {}, which is \
                         right only if they have the same fields in the same order; '--schemas URL' uses each record's own schema",
                        place(),
                        side.schema_flag(),
                        file.name
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_indexes(
        &mut self,
        indexes: Vec<usize>,
        SchemaFile { message: own, name, .. }: &SchemaFile,
        place: impl Fn() -> String,
    ) -> Result<(), String> {
        let Some(earlier) = &mut self.indexes else {
            if indexes != *own {
                warn_directly(format_args!(
                    "{} has the message indexes {indexes:?}, but {name} has {own:?} in its file; it is read as {name}, \
                     which is right only if the registered file has another order; '--schemas URL' uses each record's own type",
                    place()
                ));
            }
            self.indexes = Some(indexes);
            return Ok(());
        };
        if indexes == *earlier {
            return Ok(());
        }
        if earlier != own {
            error_directly(format_args!(
                "{} has the message indexes {indexes:?}, so the topic has several types, and the earlier records with \
                 {earlier:?} were probably misread as {name}; '--schemas URL' uses each record's own type",
                place()
            ));
            own.clone_into(earlier);
        }
        if indexes == *own {
            return Ok(());
        }
        Err(format!("its prefix has the message indexes {indexes:?}, and {name} has {own:?}"))
    }
}
