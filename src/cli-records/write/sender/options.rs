//! What the command line says about sending.

use klamm_client::InvalidRecords;

use super::fields::Fields;
use super::filter::LineFilter;
use super::linger::Linger;
use super::rate::Rate;
use super::record::{Encoders, Fixed};
use super::sifting::PlainLines;
use super::transaction::TransactionOptions;
use crate::write::interrupt::Drain;

pub(crate) struct SendOptions {
    /// The topic of all records; `None` uses each record's own.
    pub(crate) topic: Option<String>,
    pub(crate) fixed: Fixed,
    pub(crate) filter: Option<LineFilter>,
    /// Set if the filter can take many lines at once.
    pub(crate) plain_lines: Option<PlainLines>,
    pub(crate) fields: Fields,
    pub(crate) encoders: Encoders,
    pub(crate) rate: Option<Rate>,
    pub(crate) linger: Linger,
    pub(crate) count_max: u64,
    /// How long a pipe is read after a signal.
    pub(crate) drain: Drain,
    /// `--wait`.
    pub(crate) waits: bool,
    pub(crate) invalid_records: InvalidRecords,
    pub(crate) transaction: Option<TransactionOptions>,
    pub(crate) is_report: bool,
    pub(crate) is_json: bool,
    pub(crate) is_tee: bool,
    pub(crate) is_raw: bool,
    /// What messages count: `line`, `record` or `element`.
    pub(crate) unit: &'static str,
    /// The flag that strips Windows line endings, if records are lines.
    pub(crate) strips_returns: Option<&'static str>,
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
