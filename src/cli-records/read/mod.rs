//! The path from a cluster or log directory to standard output, which `consume`, `tail`, `get` and `count` share.
//!
//! ```text
//! source --> reader --> sink: decoding, selection, renderer --> stdout
//! ```
//! A [`reader::Reader`] waits for the events of a [`source::Source`], and gives the records to the one [`sink::Sink`]
//! that [`flags`] has set up. A command chooses the partitions, and in which order they are read:
//!
//! | Module | Prints |
//! |---|---|
//! | [`follow`] | Records as they arrive |
//! | [`merge`] | Existing records in order of time |
//! | [`backward`] | The last records that are selected |
//! | [`reverse`] | Existing records, the newest first |
//!
//! Large fetches are rendered on the threads of `pipeline`, or only selected there (`verdicts`).
//! A read that has an end finishes with [`overtaking`].
//!
//! Records that are printed in another order than they arrive wait in [`held`], or their output in `rendered`.
//! `consume -g` has its own event loop, and uses only the sink and [`progress`].

pub(crate) mod backward;
mod buffer;
mod certainty;
mod context;
mod continuity;
pub(crate) mod cursor_file;
mod cursors;
pub(crate) mod decoding;
pub(crate) mod discovery;
pub(crate) mod flags;
pub(crate) mod follow;
mod formats;
pub(crate) mod gaps;
pub(crate) mod held;
pub(crate) mod interrupt;
pub(crate) mod merge;
pub(crate) mod notices;
pub(crate) mod overtaking;
mod pipeline;
mod prefilter;
pub(crate) mod progress;
pub(crate) mod reader;
mod reads;
mod rendered;
pub(crate) mod reverse;
pub(crate) mod search_flags;
pub(crate) mod sink;
pub(crate) mod source;
mod stored_search;
pub(crate) mod times;
pub(crate) mod tombstones;
pub(crate) mod topics;
mod verdicts;
mod worker;
pub(crate) mod writer;

use std::io;

use klamm_cli_base::exit::usage;
pub(crate) use klamm_cli_base::range;
use klamm_query::QueryError;
use klamm_record::BatchError;

#[derive(Debug)]
pub(crate) enum PrintError {
    Damaged {
        offset: i64,
        source: BatchError,
    },
    /// A record does not fit the format.
    Format {
        offset: i64,
        why: String,
    },
    Query {
        offset: i64,
        error: QueryError,
    },
    /// The flags do not say how to decode the record.
    Usage {
        offset: i64,
        why: String,
    },
    /// A stored position must not pass a record that was not printed.
    Unprinted {
        offset: i64,
        why: String,
    },
    Output(io::Error),
}

impl PrintError {
    fn in_partition(self, topic: &str, partition: i32) -> anyhow::Error {
        let what = match self {
            Self::Output(error) => return error.into(),
            Self::Usage { offset, why } => {
                return usage(format!("{topic}-{partition}: offset {offset}: {why}"));
            }
            Self::Damaged { offset, source } => format!("the batch at offset {offset} is corrupt: {source}"),
            Self::Format { offset, why } => {
                format!("the record at offset {offset} does not fit the format: {why}")
            }
            Self::Unprinted { offset, why } => format!("stopped before the record at offset {offset}: {why}"),
            Self::Query { offset, error } => format!("record at offset {offset}: {error}"),
        };
        anyhow::anyhow!("{topic}-{partition}: {what}")
    }
}

impl From<(i64, BatchError)> for PrintError {
    fn from((offset, source): (i64, BatchError)) -> Self {
        Self::Damaged { offset, source }
    }
}

impl From<io::Error> for PrintError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}
