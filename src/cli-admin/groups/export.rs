//! `groups export`: prints committed offsets in formats that `groups reset --from-file` and Kafka's tool can read.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::{self, TopicSelector};
use serde_json::json;

use super::csv::Row;
use super::show::GroupSelection;
use super::source::{Source, views};

/// Print the committed offsets of groups, for a backup or to copy them to another cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
CSV output quotes names as RFC 4180 requires. A name that a spreadsheet would interpret as a formula (it begins with =, \
+, - or @) is quoted and prefixed with an apostrophe. 'klamm groups reset --from-file' removes the apostrophe; Kafka's \
tool does not.

Examples:
  klamm groups export billing -d data > billing.json
  klamm groups export --all --csv > offsets.csv
  klamm groups export billing -b old:9092 | klamm groups reset billing --from-file - --execute -b new:9092")]
pub(super) struct ExportArgs {
    #[command(flatten)]
    which: GroupSelection,

    /// Only these topics and partitions: orders:0,2-4, web*, ^regex; may be repeated
    #[arg(long, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicSelector>,

    /// Print Kafka's CSV format, topic,partition,offset; with several groups, the group comes first
    #[arg(long, conflicts_with = "json")]
    csv: bool,

    /// No effect: JSON is the default
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &ExportArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let named = args.which.named()?;
    block_on(0, async {
        let source = Source::open(&args.connection, output).await?;
        source.check_topics(&args.topic, output).await?;
        let (views, mut failed) = views(&source, named, output).await?;
        for view in &views {
            let (committed, some_failed) = source.committed(view, output).await?;
            failed |= some_failed;
            for (partition, committed) in &committed {
                let topic = partition.topic.as_str();
                let number = partition.partition;
                if !selector::selects(&args.topic, topic, number) {
                    continue;
                }
                if args.csv {
                    // Kafka's tool expects the group column only if it is given several groups.
                    let group = (views.len() > 1).then(|| view.group.clone());
                    Row { group, topic: topic.to_owned(), partition: number, offset: committed.offset }
                        .print(output)?;
                } else {
                    output.json(&json!({
                        "group": view.group,
                        "topic": topic,
                        "partition": number,
                        "offset": committed.offset,
                        "leader_epoch": committed.leader_epoch,
                        "metadata": committed.metadata,
                    }))?;
                }
            }
        }
        Ok(Exit::failed_if(failed))
    })
}
