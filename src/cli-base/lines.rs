//! `-R` and `--parse`, which let jq expressions read values that are not JSON.

use klamm_query::LineFormat;

use crate::exit::usage;
use crate::zones;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct LineFlags {
    /// Give jq expressions each value as a string
    #[arg(short = 'R', long, hide_short_help = true)]
    raw_input: bool,

    /// Read lines by a named format or a regex. The names are json, combined, syslog and logfmt. jq expressions then see
    /// the line's fields; the record stays the line.
    /// json is for a log with other lines, such as a panic, between its JSON objects.
    /// combined is the access log of nginx and Apache, with client, ident, user, time, request, method, path,
    /// protocol, status, bytes, referer, agent, rest and vhost. syslog has time, host, app, pid, msgid, data, message, facility and
    /// severity. A regular expression has its named groups: (?<ms>\d+)
    #[arg(long, value_name = "FORMAT", allow_hyphen_values = true, conflicts_with = "raw_input")]
    parse: Option<String>,
}

impl LineFlags {
    pub fn is_given(&self) -> bool {
        self.raw_input || self.parse.is_some()
    }

    /// `None` if the values are JSON.
    pub fn format(&self) -> anyhow::Result<Option<LineFormat>> {
        let Some(text) = &self.parse else { return Ok(self.raw_input.then_some(LineFormat::Raw)) };
        LineFormat::parse(text, zones::local)
            .map(Some)
            .map_err(|why| usage(format!("'--parse {text}': {why}")))
    }
}
