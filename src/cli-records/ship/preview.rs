//! Reads the positions as a run would find them, and writes nothing. `--dry-run` shows them, and `--resume` on a directory
//! starts no broker if they leave nothing to do.

use std::path::Path;

use anyhow::Context as _;
use klamm_cli_base::configs::required::has_topic;
use klamm_cli_base::runtime::Runtime;
use klamm_client::IsolationLevel;
use klamm_client::shipping::History;
use klamm_directory::{Directory, Findings};
use klamm_storage::RealDisk;
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::last_command::LastCommand;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Clock as _, SystemClock, TopicName};
use nix::unistd::{AccessFlags, access};

use super::agreement::Destination;
use super::ending::Ending;
use super::family_look::FamilyLook;
use super::held::HeldFiles;
use super::look;
use super::notice::Notice;
use super::store::Stored;
use super::{Shipping, topic};
use crate::read::cursor_file::id_text;
use crate::read::range::Range;
use crate::read::source::{Source, Span};
use crate::write::parser::Syntax;

#[derive(Default)]
pub(super) struct Preview {
    pub(super) stored: Stored,
    pub(super) notices: Vec<Notice>,
    /// That of the topic that is shipped to, if it exists.
    topic_id: Option<String>,
}

impl Preview {
    /// `id` is the shipper's transactional id.
    pub(super) async fn load(source: Source, shipping: &Shipping, id: &str) -> anyhow::Result<Self> {
        let source = source.with_isolation(IsolationLevel::ReadCommitted);
        let partition = topic::partition()?;
        let mut history = History::default();
        let mut notices = Vec::new();
        for span in spans_of(&source, &partition.topic).await? {
            if span.has_hidden_records {
                let text = "a shipper's transaction is open, so later positions cannot be read yet";
                notices.push(Notice::Warning(text.to_owned()));
            }
            let consumer = source.start(vec![span.assignment(span.earliest, Some(span.latest))])?;
            let name = shipping.topic.as_str();
            history.read(consumer, &|topic| topic == name).await.with_context(|| partition.to_string())?;
        }
        let (mut stored, listing) = shipping.stored(&history, shipping.starts_over)?;
        let source = source.with_isolation(IsolationLevel::ReadUncommitted);
        let name = TopicName::new(&shipping.topic)?;
        let spans = spans_of(&source, &name).await?;
        let topic_id = spans.first().and_then(|first| id_text(first.topic_id));
        if !spans.is_empty() && !shipping.starts_over {
            let partitions = spans.iter().map(|span| span.partition.partition).collect();
            let producer_id = stored.written(id).and_then(|(written, _)| written.producer_id);
            let destination =
                Destination { source: &source, name, id: topic_id.clone(), partitions, producer_id };
            notices.extend(destination.reconcile(shipping, id, &listing, &history, &mut stored).await?);
        }
        Ok(Self { stored, notices, topic_id })
    }

    /// Whether a run would send, commit and report nothing.
    fn leaves_no_work(
        self,
        shipping: &Shipping,
        syntax: &Syntax,
        id: &str,
        now_ms: i64,
    ) -> anyhow::Result<bool> {
        let Self { mut stored, notices, topic_id: Some(topic_id) } = self else { return Ok(false) };
        let has_run = shipping.patterns.iter().all(|it| stored.topic_id(&it.absolute) == Some(&topic_id));
        if !has_run || !notices.is_empty() || !stored.is_registered(id) {
            return Ok(false);
        }
        let Some(mut look) = look::take(shipping, &stored, &HeldFiles::default(), now_ms)? else {
            return Ok(false);
        };
        let is_done = |family: &FamilyLook| {
            family.entries.iter().enumerate().all(|(index, entry)| {
                let position = &family.family.positions[&entry.id];
                let ending = Ending::of(family, index, position, shipping, now_ms);
                !ending.has_work(position, syntax.splitter.joins_lines())
                    && ending.waiting(&entry.file.path, position).is_none()
            })
        };
        let are_done = look.notices.is_empty() && look.families.iter().all(is_done);
        look.families.iter_mut().for_each(|family| family.store_in(&mut stored));
        Ok(are_done && stored.take_changes().is_empty())
    }
}

/// Whether neither the shipper nor the broker of `dir` has anything to do. In any doubt it is false, and the run finds out
/// what to say.
pub(crate) fn is_needless(dir: &Path, shipping: &Shipping, syntax: &Syntax, id: &str) -> bool {
    let clock = SystemClock::new();
    let now_ms = clock.now_ms();
    let disk = RealDisk::new();
    let last_command = || LastCommand::read(&*disk, dir).ok().flatten();
    // A run by hand must fail as the first one with new lines would.
    let is_writable = access(&dir.join(LOCK_FILE), AccessFlags::W_OK).is_ok();
    let may_skip = is_writable && !shipping.follows && !shipping.starts_over;
    let Some(last) = last_command()
        .filter(|last| may_skip && last.is_idle(&*disk, dir, &[&shipping.topic, POSITIONS_TOPIC], now_ms))
    else {
        return false;
    };
    let findings = Findings::ignored();
    let is_up_to_date = || {
        let source = Source::directory(
            Directory::open(&findings.locate(dir), &findings)?,
            IsolationLevel::ReadCommitted,
            clock,
        );
        Runtime::new(0)?
            .block_on(Preview::load(source, shipping, id))?
            .leaves_no_work(shipping, syntax, id, now_ms)
    };
    is_up_to_date().unwrap_or(false)
        && findings.worst().is_none()
        // No other process has written meanwhile.
        && last_command() == Some(last)
}

/// None if the topic does not exist.
async fn spans_of(source: &Source, topic: &TopicName) -> anyhow::Result<Vec<Span>> {
    let exists = match source {
        Source::Cluster { cluster, .. } => has_topic(cluster, topic.as_str()).await?,
        Source::Directory { directory, .. } => directory.partitions_of(topic.as_str()).is_some(),
    };
    if !exists {
        return Ok(Vec::new());
    }
    source.stable_spans(source.partitions(std::slice::from_ref(topic), &[]).await?, &Range::default()).await
}
