//! What the command line says about sending.

use klamm_client::InvalidRecords;

use super::fields::Fields;
use super::filter::LineFilter;
use super::linger::Linger;
use super::record::{Encoders, Fixed};
use super::sifting::PlainLines;
use super::transaction::TransactionOptions;
use crate::produce::args::Rate;
use crate::produce::interrupt::Drain;

pub(in crate::produce) struct SendOptions {
    /// The topic of all records; `None` uses each record's own.
    pub(in crate::produce) topic: Option<String>,
    pub(in crate::produce) fixed: Fixed,
    pub(in crate::produce) filter: Option<LineFilter>,
    /// Set if the filter can take many lines at once.
    pub(in crate::produce) plain_lines: Option<PlainLines>,
    pub(in crate::produce) fields: Fields,
    pub(in crate::produce) encoders: Encoders,
    pub(in crate::produce) rate: Option<Rate>,
    pub(in crate::produce) linger: Linger,
    pub(in crate::produce) count_max: u64,
    /// How long a pipe is read after a signal.
    pub(in crate::produce) drain: Drain,
    /// `--wait`.
    pub(in crate::produce) waits: bool,
    pub(in crate::produce) invalid_records: InvalidRecords,
    pub(in crate::produce) transaction: Option<TransactionOptions>,
    pub(in crate::produce) is_report: bool,
    pub(in crate::produce) is_json: bool,
    pub(in crate::produce) is_tee: bool,
    pub(in crate::produce) is_raw: bool,
    /// What messages count: `line`, `record` or `element`.
    pub(in crate::produce) unit: &'static str,
    /// The flag that strips Windows line endings, if records are lines.
    pub(in crate::produce) strips_returns: Option<&'static str>,
}

impl SendOptions {
    /// Whether no option has work to do for each record.
    pub(super) fn is_plain(&self) -> bool {
        !self.is_tee
            && self.filter.is_none()
            && self.fields.is_empty()
            && self.encoders.key.is_none()
            && self.encoders.value.is_none()
            && self.rate.is_none()
            && self.fixed.headers.is_empty()
            && self.fixed.file_header.is_none()
            && self.fixed.due.is_none()
    }
}
