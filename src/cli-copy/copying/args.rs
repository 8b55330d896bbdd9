//! The arguments that `backup`, `restore` and `mirror` share.

use klamm_cli_base::selector::whole_topic;
use klamm_client::TopicPattern;
use klamm_copier::Selection;
use klamm_copier::cluster_target::access::Scope;
use klamm_types::ByteSize;

/// Declare it after other positional arguments.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct SelectionArgs {
    /// Topics to copy: orders, web*, ^regex; _schemas is added unless excluded [default: all that do not begin with __]
    #[arg(value_name = "TOPIC", value_parser = parse_pattern)]
    pub topics: Vec<String>,

    /// Leave out these topics: orders, web*, ^regex
    #[arg(long, value_name = "TOPIC", value_parser = parse_pattern, value_delimiter = ',')]
    exclude: Vec<String>,
}

impl SelectionArgs {
    pub fn selection(&self) -> Selection {
        Selection { topics: self.topics.clone(), exclude: self.exclude.clone() }
    }
}

/// Checks the name of a topic, or a [`TopicPattern`].
pub fn parse_pattern(text: &str) -> Result<String, String> {
    if TopicPattern::is_pattern(text) {
        return text.parse::<TopicPattern>().map(|_| text.to_owned());
    }
    let name = whole_topic(text, "whole topics are copied")?;
    if name.is_internal() {
        return Err("a coordinator's topic cannot be copied; group offsets are copied without it".to_owned());
    }
    Ok(text.to_owned())
}

#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct AccessArgs {
    /// With TOPIC, also copy the ACLs that apply to these topics, limited to them
    #[arg(long, conflicts_with = "no_acls")]
    pub acls: bool,

    /// Copy neither ACLs nor quotas [default: all of them without TOPIC, none with TOPIC]
    #[arg(long)]
    pub no_acls: bool,
}

impl AccessArgs {
    /// Copying some topics grants nothing unless that is requested.
    pub fn scope(self, selection: &SelectionArgs) -> Scope {
        if self.no_acls {
            Scope::Nothing
        } else if selection.topics.is_empty() {
            Scope::Cluster
        } else if self.acls {
            Scope::Topics
        } else {
            Scope::Nothing
        }
    }
}

#[derive(Debug, Clone, Default, clap::Args)]
pub struct CopyArgs {
    /// Copy at most this many bytes a second, as in 20MiB
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
    throttle: Option<ByteSize>,

    /// Print the report as JSON; when following, one line for each round
    #[arg(long)]
    pub json: bool,
}

impl CopyArgs {
    pub fn bytes_per_second_max(&self) -> Option<u64> {
        self.throttle.map(|rate| rate.0)
    }
}

fn parse_throttle(text: &str) -> Result<ByteSize, String> {
    match text.strip_suffix("/s").unwrap_or(text).parse::<ByteSize>() {
        Ok(ByteSize(0)) => Err("a rate above 0 is expected".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}
