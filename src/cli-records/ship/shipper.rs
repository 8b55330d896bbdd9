//! The loop that sends files from their positions.
//!
//! Whatever goes wrong with a transaction, the shipper aborts it, loads the committed positions and goes on from there.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use klamm_cli_base::embedded::Unavailable;
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::{WhenClosed, warn_directly};
use klamm_client::denial::is_denial;
use klamm_client::mirror::Mirrors;
use klamm_client::shipping::{Evidence, History};
use klamm_client::{ConsumerOptions, IsolationLevel, Mark};
use klamm_protocol::mirror::MirrorState;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, Order as _, TopicName, TopicPartition, print_duration, random};

use super::agreement::Destination;
use super::content::{FileError, Found};
use super::ending::Ending;
use super::family_look::FamilyLook;
use super::held::HeldFiles;
use super::line_times::{Waits, finished_ms, first_time, lacks_times};
use super::look;
use super::notice::{Notice, Notices};
use super::position::Position;
use super::reading::{Format, ReadError, Reading, give_up};
use super::store::Stored;
use super::topic::PositionsTopic;
use super::unsynced::UnsyncedFiles;
use super::{LOOKS_MAX, Shipping};
use crate::read::cursor_file::id_text;
use crate::read::source::Source;
use crate::write::error::SendError;
use crate::write::line_time::{LineTime, Moment, Origin};
use crate::write::parser::Syntax;
use crate::write::sender::{SendOptions, Sender};
use crate::write::session::{REPORT_AFTER, Session, outlast_outage};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// With many files, the pause is this many times as long as a look at them.
const PAUSE_PER_LOOK: u32 = 10;
/// `--resume` gives up after so many attempts in a row that came to nothing.
const ATTEMPTS_MAX: u32 = 10;
const BACKOFF_MS: u64 = 300;
/// How long a wait for the positions goes unexplained.
const SILENT_WAIT: Duration = Duration::from_secs(5);
/// Between commits that follow each other faster, a topic cannot be replaced without an error.
const UNCHECKED_MAX: Duration = Duration::from_millis(500);

struct Shipper<'a> {
    session: &'a Session<'a>,
    shipping: &'a Shipping,
    options: &'a SendOptions,
    format: Format<'a>,
    /// The transactional id.
    id: &'a str,
    sender: Sender<'a>,
    notices: Notices,
    held: HeldFiles,
    waits: Waits,
    unsynced: UnsyncedFiles,
    /// Whether it has sent what the files had at its start.
    has_caught_up: bool,
    commits: u64,
    /// By `--linger`, a follower that has caught up commits no lines before this time.
    lingers_until: Duration,
}

/// What one attempt has loaded.
struct Positions<'a> {
    topic: PositionsTopic<'a>,
    stored: Stored,
    /// That of the topic that is shipped to.
    topic_id: Option<String>,
    /// The last lines in each of its partitions, and when it was last known to have them.
    last_lines: BTreeMap<TopicPartition, Mark>,
    checked_at: Duration,
}

pub(crate) fn run<'a>(
    session: &'a Session<'a>,
    shipping: &'a Shipping,
    syntax: &'a Syntax,
    options: &'a SendOptions,
    sender: Sender<'a>,
) -> anyhow::Result<Exit> {
    let mut shipper = Shipper {
        session,
        shipping,
        options,
        format: Format {
            syntax,
            schema: options.encoders.value.as_ref(),
            input_bytes_max: sender.input_bytes_max(),
        },
        id: options.transaction.as_ref().map_or("", |transaction| &transaction.id),
        sender,
        notices: Notices::default(),
        held: HeldFiles::default(),
        waits: Waits::new(Moment::now(&*session.clock)),
        unsynced: UnsyncedFiles::default(),
        has_caught_up: false,
        commits: 0,
        lingers_until: Duration::ZERO,
    };
    let outcome = shipper.attempt_until_done();
    shipper.sender.print_summary();
    outcome?;
    // A follower runs until it is stopped, so for it SIGTERM is the normal end.
    if session.interrupt.ends_input() && !(shipping.follows && session.interrupt.is_termination()) {
        return Ok(Exit::Interrupted);
    }
    Ok(Exit::failed_if(shipper.sender.has_errors()))
}

impl<'a> Shipper<'a> {
    fn attempt_until_done(&mut self) -> anyhow::Result<()> {
        let waits = self.shipping.follows || self.options.waits;
        self.sender
            .output()
            .when_closed(WhenClosed::Fail("the next run sends the lines that were not committed"));
        let mut attempts = 0;
        loop {
            let commits = self.commits;
            let Err(error) = self.attempt() else { return Ok(()) };
            let exceeded = self.sender.exceeded_timeout().filter(|_| error.may_pass(false));
            self.sender.roll_back();
            self.waits.roll_back();
            self.has_caught_up &= self.commits > 0;
            attempts = if self.commits > commits { 1 } else { attempts + 1 };
            let is_repeated = error.may_pass(waits) && (waits || attempts < ATTEMPTS_MAX);
            let error = match (error, exceeded.map(print_duration)) {
                (SendError::Interrupted, _) => return Ok(()),
                (_, Some(timeout)) => {
                    anyhow!("the transaction timed out after {timeout} (transaction.timeout.ms)")
                }
                (error, None) => anyhow::Error::from(error),
            };
            // A coordinator cannot say that its disk is full, and fails the transaction with another error.
            if self.options.waits && !self.sender.is_over() && self.session.is_disk_full() {
                let why = format!("the disk is full; {}", klamm_client::retention_advice());
                self.session.wait_for_space(&why, None, || self.sender.is_over());
                if self.sender.is_over() {
                    return Ok(());
                }
                continue;
            }
            if !is_repeated {
                return Err(error);
            }
            let error = in_one_line(&error);
            self.sender.output().warn(format_args!("{error}; continuing after the last committed line"));
            // Two shippers of one file must not keep stopping each other.
            let pause_ms = BACKOFF_MS * u64::from(attempts.min(ATTEMPTS_MAX));
            self.pause(Duration::from_millis(pause_ms + random::seed() % (2 * pause_ms)))?;
            if self.sender.is_over() {
                return Ok(());
            }
        }
    }

    /// A restore also brings the positions, so they are loaded after it. If the broker does not tell, it rejects the lines.
    fn wait_for_restore(&self) -> Result<(), SendError> {
        let Session { runtime, cluster, interrupt, .. } = self.session;
        let (mirrors, name) = (Mirrors::new(cluster.clone()), self.shipping.topic.as_str());
        let check = async || {
            let names = [name];
            let topics = tokio::select! {
                topics = mirrors.describe(Some(&names)) => topics.unwrap_or_default(),
                () = cluster.clock().wait(REPORT_AFTER) => Vec::new(),
            };
            for topic in topics {
                let is_restoring = matches!(topic.state, MirrorState::Restore | MirrorState::Stopping);
                ensure!(!is_restoring, Unavailable(format!("topic {name} {}", topic.state.remedy())));
            }
            Ok(())
        };
        runtime.block_on(async {
            tokio::select! {
                restored = outlast_outage(check) => Ok(restored?),
                () = interrupt.ended() => Err(SendError::Interrupted),
            }
        })
    }

    fn attempt(&mut self) -> Result<(), SendError> {
        let follows = self.shipping.follows;
        if self.options.waits {
            self.wait_for_restore()?;
        }
        let positions = &mut self.load()?;
        let mut unsettled = 0;
        loop {
            let look_time = self.round(positions)?;
            if self.sender.is_over() || (look_time.is_some() && !follows) {
                return self.commit(positions);
            }
            if !follows || self.commit_in().is_none_or(|it| it.is_zero()) {
                self.commit(positions)?;
            }
            if look_time.is_some() {
                self.has_caught_up = true;
                self.sender.report_mistakes();
            }
            self.waits.paused_at.get_or_insert(Moment::now(&*self.session.clock));
            unsettled = if look_time.is_some() { 0 } else { unsettled + 1 };
            if unsettled > LOOKS_MAX && !follows {
                return Err(SendError::Permanent(anyhow!("not all lines were sent: {}", FileError::Changed)));
            }
            let pause = look_time.map_or(POLL_INTERVAL / 10, |time| POLL_INTERVAL.max(time * PAUSE_PER_LOOK));
            self.pause(self.commit_in().map_or(pause, |due_in| due_in.min(pause)))?;
        }
    }

    /// How long a follower that has caught up keeps its lines, if it has any.
    fn commit_in(&self) -> Option<Duration> {
        let due_in = self.sender.due_in()?;
        let linger_left = self.lingers_until.saturating_sub(self.session.clock.elapsed());
        // No reader waits for dropped lines.
        let waits_until_due = self.shipping.has_commit_interval || !self.sender.has_records();
        Some(if waits_until_due { due_in } else { due_in.min(linger_left) })
    }

    /// Aborts the transaction of an earlier run, and reads what has been committed.
    fn load(&mut self) -> Result<Positions<'a>, SendError> {
        let Self { session: Session { cluster, .. }, shipping, id, .. } = *self;
        let starts_over = shipping.starts_over && self.commits == 0;
        let mut topic = self.wait_for(PositionsTopic::open(cluster, shipping))?;
        let producer_id = self.wait_for(async {
            match cluster.describe_transaction(id).await {
                Ok(described) => Ok(described.map(|(it, _)| it.producer_id)),
                // Kafka before 3.0 cannot tell, and the transaction explains a denial.
                Err(error) if error.is_unsupported() || is_denial(error.code()) => Ok(None),
                Err(error) => Err(error.into()),
            }
        })?;
        if starts_over || producer_id.is_none() {
            self.wait_for(topic.register(id))?;
        }
        self.sender.begin()?;
        let history = self.wait_for(topic.load())?;
        let (mut stored, listing) = shipping.stored(&history, starts_over)?;
        if !stored.is_registered(id) {
            return Err(SendError::Permanent(anyhow!(
                "these files have been shipped to topic {} before, but their positions are gone from topic \
                 {POSITIONS_TOPIC}; nothing was sent. Restore that topic, or send the files again from their \
                 beginnings with '--start-over'",
                shipping.topic
            )));
        }
        shipping.check_patterns(&stored, self.sender.output())?;
        self.sender.open_topic()?;
        if let Some(warning) = self.session.runtime.block_on(topic.replica_warning()) {
            self.notices.report(Notice::Warning(warning), self.sender.output());
        }
        let topic_id = self.reconcile(&history, &listing, producer_id, &mut stored)?;
        // Only a follower is idle for long.
        let written = stored.written(id).filter(|(_, it)| shipping.follows && it.topic_id == topic_id);
        let mut last_lines =
            written.map(|(_, it)| self.by_partition(&it.marks)).transpose()?.unwrap_or_default();
        let lost = self.wait_for(async { Ok(self.source().mismatches(&last_lines).await?) })?;
        last_lines.retain(|partition, _| !lost.contains_key(partition));
        Ok(Positions { topic, stored, topic_id, last_lines, checked_at: self.session.clock.elapsed() })
    }

    fn by_partition(&self, marks: &BTreeMap<i32, Mark>) -> anyhow::Result<BTreeMap<TopicPartition, Mark>> {
        let topic = TopicName::new(&self.shipping.topic)?;
        Ok(marks
            .iter()
            .map(|(number, mark)| (TopicPartition::new(topic.clone(), *number), *mark))
            .collect_map())
    }

    fn source(&self) -> Source {
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadUncommitted,
            retries_forever: false,
            ..Default::default()
        };
        Source::Cluster { cluster: self.session.cluster.clone(), options }
    }

    /// Returns the id of the topic that is shipped to.
    fn reconcile(
        &mut self,
        history: &History,
        listing: &super::listing::Listing,
        producer_id: Option<i64>,
        stored: &mut Stored,
    ) -> Result<Option<String>, SendError> {
        let Self { session: Session { cluster, .. }, shipping, id, .. } = *self;
        let source = self.source();
        let (topic_id, notices) = self.wait_for(async {
            let metadata = cluster.topic(&shipping.topic, false).await?;
            let destination = Destination {
                source: &source,
                name: TopicName::new(&shipping.topic).map_err(anyhow::Error::from)?,
                id: id_text(metadata.id),
                partitions: metadata.partitions.iter().map(|partition| partition.partition).collect(),
                producer_id,
            };
            let notices = destination.reconcile(shipping, id, listing, history, stored).await?;
            Ok((destination.id, notices))
        })?;
        notices.into_iter().for_each(|notice| self.notices.report(notice, self.sender.output()));
        Ok(topic_id)
    }

    /// Waits until `work` is done or a signal arrives.
    fn wait_for<T>(&self, work: impl Future<Output = Result<T, SendError>>) -> Result<T, SendError> {
        self.wait_until(work, self.session.interrupt.ended())
    }

    /// Says so if a partition that `work` needs has no leader.
    fn wait_until<T>(
        &self,
        work: impl Future<Output = Result<T, SendError>>,
        stop: impl Future<Output = ()>,
    ) -> Result<T, SendError> {
        let Session { runtime, clock, .. } = self.session;
        let mut work = pin!(work);
        runtime.block_on(async {
            let mut explanation = pin!(async {
                clock.wait(SILENT_WAIT).await;
                self.explain_wait().await;
                std::future::pending::<()>().await;
            });
            tokio::select! {
                done = &mut work => done,
                () = stop => Err(SendError::Interrupted),
                () = &mut explanation => Err(SendError::Interrupted),
            }
        })
    }

    async fn explain_wait(&self) {
        let cluster = self.session.cluster.once();
        for name in [POSITIONS_TOPIC, &self.shipping.topic] {
            cluster.forget_topic(name);
            let Ok(topic) = cluster.topic(name, false).await else { continue };
            if let Some(partition) = topic.partitions.iter().find(|partition| partition.leader.is_none()) {
                let number = partition.partition;
                return warn_directly(format_args!(
                    "{name}-{number} has no leader; the shipper waits for it"
                ));
            }
        }
        warn_directly(format_args!(
            "waiting for the positions in topic {POSITIONS_TOPIC}: a broker does not answer, or the transaction of another \
             shipper is open"
        ));
    }

    fn pause(&mut self, length: Duration) -> Result<(), SendError> {
        self.sender.keep_up()?;
        self.sender.output().flush_all()?;
        let Session { clock, waker, .. } = self.session;
        let end = clock.elapsed() + length;
        while let Some(left) = end.checked_sub(clock.elapsed()).filter(|_| !self.sender.is_over()) {
            waker.wait(left)?;
        }
        Ok(())
    }

    fn report(&mut self, notices: impl IntoIterator<Item = Notice>) {
        notices.into_iter().for_each(|notice| self.notices.report(notice, self.sender.output()));
    }

    /// Looks at the files, and sends what is new. Returns how long the look took; `None` if another is needed at once,
    /// because a file has changed its name or was truncated meanwhile.
    fn round(&mut self, positions: &mut Positions<'_>) -> Result<Option<Duration>, SendError> {
        let clock = &self.session.clock;
        let (began, now_ms) = (clock.elapsed(), clock.now_ms());
        let Some(mut look) = look::take(self.shipping, &positions.stored, &self.held, now_ms)? else {
            return Ok(None);
        };
        let look_time = clock.elapsed().saturating_sub(began);
        self.notices.next_look();
        self.report(look.notices);
        if self.shipping.follows {
            self.hold(&look.families, now_ms);
            self.waits.add_look(&look.families, Moment::now(&**clock));
        }
        look.families.order_by_key(FamilyLook::turn);
        look.families.iter_mut().for_each(|family| family.store_in(&mut positions.stored));
        let is_first_run =
            self.shipping.patterns.iter().any(|it| !positions.stored.has_pattern(&it.absolute));
        // Only then do the rotated files of the first run count as old.
        if look.is_complete {
            self.note_patterns(positions);
        }
        // Otherwise the run after a kill would be the first again, and leave out what has been rotated since.
        if is_first_run {
            self.commit(positions)?;
        }
        let mut is_settled = true;
        for family in &look.families {
            is_settled &= self.send_family(family, positions)?;
        }
        Ok(is_settled.then_some(look_time))
    }

    fn hold(&mut self, families: &[FamilyLook], now_ms: i64) {
        let files = families
            .iter()
            .flat_map(|it| it.entries.iter().map(|entry| (&entry.file, &it.family.positions[&entry.id])));
        self.held.update(files.collect(), now_ms);
        let grown = self.held.take_grown().into_iter().map(|path| {
            Notice::Loss(format!(
                "{} was deleted or moved away more than a minute ago, and still gets lines, which are not sent; make its \
                 program open its log again",
                path.display()
            ))
        });
        self.report(grown);
    }

    /// Notes that the patterns have had their first run, and for which topic.
    fn note_patterns(&mut self, Positions { stored, topic_id, .. }: &mut Positions<'_>) {
        let known = self.shipping.patterns.iter().find_map(|pattern| stored.topic_id(&pattern.absolute));
        if known.zip(topic_id.as_ref()).is_some_and(|(known, found)| known != found) {
            self.sender.output().warn(format_args!(
                "topic {} was recreated since the last run, and gets only new lines; '--start-over' sends all",
                self.shipping.topic
            ));
        }
        for pattern in &self.shipping.patterns {
            stored.set_pattern(&pattern.absolute, topic_id.clone());
        }
    }

    /// Returns false if a file has changed its name or was truncated meanwhile.
    fn send_family(&mut self, family: &FamilyLook, positions: &mut Positions<'_>) -> Result<bool, SendError> {
        let root = &family.root;
        if let Some(log) = positions.stored.families.get(root) {
            log.enter_zone();
        }
        // The last time carries over a rotation, but never to another log.
        *self.sender.line_time() = LineTime::default();
        let mut continues_earlier_run = false;
        for (index, entry) in family.entries.iter().enumerate() {
            let Some(position) = positions.stored.position(root, entry.id).filter(|_| !self.sender.is_over())
            else {
                break;
            };
            let ending = Ending::of(family, index, position, self.shipping, self.session.clock.now_ms());
            if let Some(mut time) = position.line_time() {
                time.waited += self.waits.pending(entry.id);
                *self.sender.line_time() = time;
            }
            let sent_bytes = position.sent_bytes;
            let was_unsent = sent_bytes == 0;
            if ending.has_work(position, self.format.syntax.splitter.joins_lines()) {
                if !self.has_caught_up && (position.is_appended || (was_unsent && continues_earlier_run)) {
                    self.use_file_time(&entry.file, position, ending);
                }
                self.use_first_time(family, index, &positions.stored);
                match self.send_file(family, index, ending, positions) {
                    Ok(()) => {}
                    Err(ReadError::Send(error)) => return Err(error),
                    Err(ReadError::File(FileError::Changed)) => return Ok(false),
                    Err(ReadError::File(error)) => {
                        let notice = positions
                            .stored
                            .change(root, entry.id, |it| give_up(&entry.file, it, ending, &error));
                        self.report(notice.flatten());
                    }
                }
            }
            let Some(position) = positions.stored.position(root, entry.id) else { break };
            if position.has_sent() {
                continues_earlier_run = position.sent_bytes == sent_bytes
                    || self.sender.line_time().origin == Origin::FileModification;
            }
            self.report(ending.waiting(&entry.file.path, position));
            if was_unsent
                && position.csv.is_some()
                && self.format.syntax.csv().is_some_and(|it| it.names.is_none() && it.skipped_lines == 0)
            {
                self.report(new_header_notice(family, index, &positions.stored));
            }
        }
        Ok(true)
    }

    /// Gives the lines that were added while no shipper ran the time of their file, if none of them has a time.
    fn use_file_time(&mut self, file: &Found, position: &Position, ending: Ending) {
        let now_ms = self.session.clock.now_ms();
        let has_default =
            self.options.fixed.timestamp_ms.is_some() && self.sender.line_time().last_ms.is_none();
        if self.options.fields.replaces_times()
            && !has_default
            && let Ok(reading) = Reading::open(file, position, ending, self.format)
            && lacks_times(reading, position.clone(), self.options, now_ms)
        {
            let modified_ms = (file.stamp.modified_ns / 1_000_000).clamp(0, now_ms);
            *self.sender.line_time() = LineTime::of(Origin::FileModification, modified_ms);
        }
    }

    /// Gives the lines at the start of a log the time of its first dated line.
    fn use_first_time(&mut self, look: &FamilyLook, index: usize, stored: &Stored) {
        if self.sender.line_time().last_ms.is_none()
            && let Some(search) = self.sender.time_search()
            && let Some(time) =
                first_time(look, &stored.families[&look.root], index, self.shipping, self.format, search)
        {
            *self.sender.line_time() = time;
        }
    }

    fn send_file(
        &mut self,
        family: &FamilyLook,
        index: usize,
        ending: Ending,
        positions: &mut Positions<'_>,
    ) -> Result<(), ReadError> {
        let (root, entry) = (&family.root, &family.entries[index]);
        let Some(position) = positions.stored.position(root, entry.id) else { return Ok(()) };
        let mut reading = Reading::open(&entry.file, position, ending, self.format)?;
        reading.parser.set_ahead(self.sender.ahead());
        self.sender.begin_input(&entry.file.path.display().to_string(), position.sent_lines, false);
        self.sender.set_file_name(&self.shipping.log_name(root, &positions.stored.families[root]));
        self.sender.set_file_time(finished_ms(&entry.file, position));
        if position.sent_bytes == 0 {
            self.sender.separate_file(entry.file.stamp.size);
        }
        if let Some((severity, message)) = reading.content_message.take() {
            self.sender.report_content(severity, &message);
        }
        self.waits.take(entry.id);
        let mut synced_bytes = position.sent_bytes;
        loop {
            self.sender.note_time();
            let step = |position: &mut Position| {
                let has_more = reading.step(position, &mut self.sender);
                position.set_line_time(*self.sender.line_time());
                (has_more, position.sent_bytes)
            };
            let Some((has_more, sent_bytes)) = positions.stored.change(root, entry.id, step) else {
                return Ok(());
            };
            self.report(std::mem::take(&mut reading.notices));
            self.sender.keep_up()?;
            let is_last = !matches!(has_more, Ok(true)) || self.sender.is_over();
            if (is_last || self.sender.is_due())
                && std::mem::replace(&mut synced_bytes, sent_bytes) < sent_bytes
            {
                self.unsynced.add(reading.file());
            }
            has_more?;
            if self.sender.is_due() && !self.sender.is_over() {
                self.commit(positions)?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Commits the records so far with their positions, and begins the next transaction.
    fn commit(&mut self, positions: &mut Positions<'_>) -> Result<(), SendError> {
        self.unsynced.sync();
        let (marks, producer_id) = self.sender.prepare_commit()?;
        // If every line fails, a flag is probably wrong, and the next run should get the same lines.
        if self.sender.has_only_failures() {
            return self.sender.discard_rejected();
        }
        if !marks.is_empty() {
            self.lingers_until = self.session.clock.elapsed().saturating_add(self.options.linger.interval);
        }
        self.check_log(&marks, positions)?;
        let Positions { topic, stored, topic_id, .. } = positions;
        if marks.is_empty() && self.options.filter.is_some() {
            stored.add_evidence_of_dropped(topic_id.as_ref());
        }
        stored.add_evidence(self.id, &Evidence { topic_id: topic_id.clone(), marks }, producer_id);
        let changes = stored.take_changes();
        if changes.is_empty() {
            return Ok(());
        }
        let (runtime, producer) = (self.session.runtime, self.sender.producer()?);
        for (subject, value) in &changes {
            runtime.block_on(topic.append(producer, subject.clone(), value.clone()))?;
        }
        self.sender.flush()?;
        if self.session.interrupt.is_set() {
            return Err(SendError::Interrupted);
        }
        runtime.block_on(self.session.reporting(POSITIONS_TOPIC, topic.check_uncontested(&changes)))?;
        self.sender.commit()?;
        self.commits += 1;
        self.waits.commit();
        self.sender.begin()
    }

    /// A topic that is deleted and restored while a follower is idle keeps its ID, so no request fails. `sent` has the last
    /// lines of the open transaction.
    fn check_log(&self, sent: &BTreeMap<i32, Mark>, positions: &mut Positions<'_>) -> Result<(), SendError> {
        if sent.is_empty() {
            return Ok(());
        }
        let Positions { last_lines, checked_at, .. } = positions;
        let (sent, now) = (self.by_partition(sent)?, self.session.clock.elapsed());
        let idle = now.saturating_sub(std::mem::replace(checked_at, now));
        let is_reused = |(partition, mark): (_, &Mark)| {
            last_lines.get(partition).is_some_and(|it| mark.offset <= it.offset)
        };
        if (self.shipping.follows && idle >= UNCHECKED_MAX) || sent.iter().any(is_reused) {
            // The first signal asks for this commit, so only a later one ends the wait.
            let check = async { Ok(self.source().mismatches(last_lines).await?) };
            let found = self.wait_until(check, self.session.interrupt.reached(1))?;
            if let Some((partition, mismatch)) = found.first_key_value() {
                return Err(SendError::Spoiled(format!("{partition}: {mismatch}")));
            }
        }
        last_lines.extend(sent);
        Ok(())
    }
}

/// A program that does not know of the rotation writes no header, so a row has been taken for one.
fn new_header_notice(family: &FamilyLook, index: usize, stored: &Stored) -> Option<Notice> {
    let entry = &family.entries[index];
    let positions = &stored.families.get(&family.root)?.positions;
    let earlier = family.entries[..index].last().and_then(|earlier| positions.get(&earlier.id));
    let gone = || {
        positions.values().filter(|it| it.missing_since_ms.is_some()).max_by_key(|it| it.stamp.modified_ns)
    };
    let (earlier, new) = (earlier.or_else(gone)?, positions.get(&entry.id)?);
    if earlier.fingerprint.has_first_line_of(&new.fingerprint) {
        return None;
    }
    let text = format!(
        "{}: its first row is taken as the header, but differs from that of the file before it; each rotated file \
         needs a header, so do not use copytruncate",
        entry.file.path.display()
    );
    match (&earlier.csv, &new.csv) {
        (Some(earlier), Some(new)) if !earlier.shares_name_with(new) => Some(Notice::Failure(text)),
        // The program may have added or renamed a column.
        _ => Some(Notice::Warning(text)),
    }
}
