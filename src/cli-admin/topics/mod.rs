//! `klamm topics`: lists, describes, creates, alters and deletes topics.
//!
//! The descriptions come from [`klamm_cli_base::topics`] for a cluster, and from [`klamm_cli_base::directory`] for a
//! log directory.

mod change;
mod overview;
mod show;

use clap::Subcommand;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::{Output, takes_hints};
use klamm_cli_base::partitions::{hidden_topic, no_such_topic};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_cli_base::topics::TopicView;
use klamm_cli_base::topics::did_you_mean;
use klamm_client::{Cluster, Topics};
use klamm_protocol::ErrorCode;
use regex::Regex;

/// List, describe, create, alter and delete topics.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm topics -d data     # the same as topics list
  klamm topics describe orders --json
  klamm topics create orders -p 6 --config retention.ms=86400000")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(show::ListArgs),
    Describe(show::DescribeArgs),
    Create(change::CreateArgs),
    Alter(change::AlterArgs),
    Delete(change::DeleteArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => show::list(&args, output),
        Action::Describe(args) => show::describe(&args, output),
        Action::Create(args) => change::create(&args, output),
        Action::Alter(args) => change::alter(&args, output),
        Action::Delete(args) => change::delete(&args, output),
    }
}

/// The topics that a command applies to.
#[derive(Debug, Clone, clap::Args)]
pub struct Selection {
    /// Names of topics
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// That of `delete`.
    #[arg(skip)]
    regex: Option<Regex>,

    /// Include internal topics, such as __consumer_offsets
    #[arg(long)]
    internal: bool,
}

impl Selection {
    /// Applies the selection to the existing topics, given as (name, is internal).
    fn choose<'a>(&self, existing: impl IntoIterator<Item = (&'a str, bool)>) -> Selected {
        let mut selected = Selected {
            names: Vec::new(),
            missing: self.topics.clone(),
            hidden: Vec::new(),
            others: Vec::new(),
        };
        for (name, is_internal) in existing {
            let named = self.topics.iter().any(|topic| topic == name);
            selected.missing.retain(|topic| topic != name);
            let visible = self.internal || !is_internal;
            let matched = match &self.regex {
                Some(regex) => visible && regex.is_match(name),
                None => visible && self.topics.is_empty(),
            };
            if named || matched {
                selected.names.push(name.to_owned());
            } else {
                selected.others.push(name.to_owned());
            }
        }
        selected
    }
}

fn keep(selection: &Selection, mut topics: Vec<TopicView>) -> (Vec<TopicView>, Selected) {
    let selected = selection.choose(topics.iter().map(|topic| (topic.topic.as_str(), topic.internal)));
    topics.retain(|topic| selected.names.contains(&topic.topic));
    (topics, selected)
}

/// Like [`keep`], for a command that deletes nothing, which also takes partitions and patterns.
fn keep_matching(
    selection: &Selection,
    existing: Vec<TopicView>,
) -> anyhow::Result<(Vec<TopicView>, Selected)> {
    let visible =
        || existing.iter().filter(|view| selection.internal || !view.internal).map(|view| &view.topic);
    let mut whole = Selection { topics: Vec::new(), ..selection.clone() };
    let mut partial = Vec::new();
    for text in &selection.topics {
        match TopicSelector::unless_plain(text).map_err(usage)? {
            None => whole.topics.push(text.clone()),
            Some(TopicSelector::Named(named)) => partial.push(named),
            Some(ref selector @ TopicSelector::Pattern(ref pattern)) => {
                let matching = Vec::from_iter(visible().filter(|name| pattern.is_match(name)).cloned());
                anyhow::ensure!(!matching.is_empty(), selector.no_match());
                whole.topics.extend(matching);
            }
        }
    }
    let mut all = whole.clone();
    all.topics.extend(partial.iter().map(|named| named.topic.to_string()));
    let (mut topics, selected) = keep(&all, existing);
    for TopicView { topic, partitions, .. } in &mut topics {
        let own = Vec::from_iter(partial.iter().filter(|named| named.topic.as_str() == topic));
        let numbers = Vec::from_iter(partitions.iter().map(|view| view.partition));
        if let Some(missing) = own.iter().find_map(|named| named.missing_among(&numbers)) {
            anyhow::bail!(missing);
        }
        if !own.is_empty() && !whole.topics.contains(topic) {
            partitions.retain(|view| own.iter().any(|named| named.names(topic, view.partition)));
        }
    }
    Ok((topics, selected))
}

/// The result of applying a [`Selection`].
#[derive(Debug, PartialEq, Eq)]
struct Selected {
    names: Vec<String>,
    missing: Vec<String>,
    /// An error message for each named topic that the client is not authorized to describe.
    hidden: Vec<String>,
    /// The topics that are not selected.
    others: Vec<String>,
}

impl Selected {
    /// Separates unauthorized topics from missing ones. A Metadata request for all topics omits both; a request by name
    /// returns the error code.
    async fn find_unauthorized(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        if self.missing.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = self.missing.iter().map(String::as_str).collect();
        let metadata = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
        let is_hidden = |name: &mut String| {
            let topic = metadata.topics.get(name.as_str());
            topic.is_some_and(|topic| topic.error == ErrorCode::TopicAuthorizationFailed)
        };
        self.hidden =
            self.missing.extract_if(.., is_hidden).map(|name| hidden_topic(cluster, &name)).collect();
        Ok(())
    }

    /// Reports each named topic that is missing or unauthorized.
    fn report_missing(&self, output: &mut Output) -> Exit {
        for topic in &self.missing {
            let near = if selector::is_like_a_pattern(topic) {
                selector::PATTERN_HINT.to_owned()
            } else if takes_hints() {
                did_you_mean(topic, &self.others)
            } else {
                String::new()
            };
            output.error(no_such_topic(topic) + &near);
        }
        for denial in &self.hidden {
            output.error(denial);
        }
        Exit::failed_if(!self.missing.is_empty() || !self.hidden.is_empty())
    }
}

/// Anchors the pattern at both ends.
fn whole_name(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{pattern})$"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(topics: &[&str], regex: Option<&str>, internal: bool) -> (Vec<String>, Vec<String>) {
        let selection = Selection {
            topics: topics.iter().map(ToString::to_string).collect(),
            regex: regex.map(|pattern| whole_name(pattern).unwrap()),
            internal,
        };
        let existing = [("__consumer_offsets", true), ("orders", false), ("orders.eu", false)];
        let selected = selection.choose(existing);
        (selected.names, selected.missing)
    }

    #[test]
    fn names_are_exact_and_patterns_match_whole_names() {
        assert_eq!(choose(&["orders"], None, false).0, ["orders"]);
        assert_eq!(choose(&[], Some("orders"), false).0, ["orders"]);
        assert_eq!(choose(&[], Some("orders.*"), false).0, ["orders", "orders.eu"]);
        assert_eq!(choose(&["orders"], Some(".*eu"), false).0, ["orders", "orders.eu"]);
        assert_eq!(choose(&["a", "orders"], None, false).1, ["a"]);
    }

    #[test]
    fn internal_topics_are_hidden_unless_named_or_requested() {
        assert_eq!(choose(&[], None, false).0, ["orders", "orders.eu"]);
        assert_eq!(choose(&[], None, true).0.len(), 3);
        assert_eq!(choose(&["__consumer_offsets"], None, false).0, ["__consumer_offsets"]);
    }
}
