//! Waits for acknowledgements and for room in the buffer, and meanwhile reports what becomes of the records.

use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::output::{Severity, message_time};
use klamm_client::{
    Bootstrap, Delivery, DuplicateCause, Producer, ProducerNotice, ProducerOptions, Tags, WaitCause,
    WaitPolicy, producer_expiration,
};
use klamm_types::{BrokerId, MessageLimit, print_duration};
use tokio::sync::mpsc::UnboundedReceiver;

use super::{SendOptions, Sender};
use crate::write::error::SendError;
use crate::write::interrupt::SILENT_WAIT;
use crate::write::session::Session;
use crate::write::source::Stream;
use crate::write::waker::Waker;

/// How often a wait is interrupted for reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

pub(super) enum Event {
    Delivery(Delivery),
    Notice(ProducerNotice),
}

#[derive(Default)]
pub(super) struct Waiting {
    delivery_timeout: Duration,
    is_timeout_given: bool,
    policy: WaitPolicy,
    /// The input that is being read, if its lines exist nowhere else.
    stream: Option<Stream>,
    has_read_stream: bool,
    has_seen_signal: bool,
    pub(super) is_in_outage: bool,
    clock_warnings: MessageLimit,
    /// `producer.id.expiration.ms`, once it has been needed.
    producer_expiration: Option<Duration>,
}

impl Waiting {
    pub(super) fn new(options: &ProducerOptions) -> Self {
        Self {
            delivery_timeout: options.delivery_timeout,
            is_timeout_given: options.is_delivery_timeout_given,
            ..Self::default()
        }
    }

    /// While a program or a person may still write to the input, its lines wait for a broker and for space. An import can be
    /// repeated, so it fails at once without space.
    fn policy(&self, options: &SendOptions) -> WaitPolicy {
        if options.waits {
            return if self.has_seen_signal { WaitPolicy::BrokerAndSpace } else { WaitPolicy::Unlimited };
        }
        if !self.is_input_open() {
            WaitPolicy::Broker
        } else if options.transaction.is_some() {
            WaitPolicy::SpaceWhileBuffered
        } else if self.is_timeout_given {
            WaitPolicy::BrokerAndSpace
        } else {
            WaitPolicy::Unlimited
        }
    }

    fn is_input_open(&self) -> bool {
        self.stream.as_ref().is_some_and(Stream::is_open)
    }

    pub(super) fn is_unlimited(&self, options: &SendOptions) -> bool {
        options.waits || self.policy(options) == WaitPolicy::Unlimited
    }
}

impl Sender<'_> {
    pub(crate) fn set_stream(&mut self, stream: Option<Stream>) {
        self.transaction.iter_mut().for_each(|transaction| transaction.waits_for_space = stream.is_some());
        self.waiting.has_read_stream |= stream.is_some();
        self.waiting.stream = stream;
        self.update_policy();
    }

    pub(super) fn update_policy(&mut self) {
        let reach_limit = &self.session.cluster.options().reach_limit;
        if self.waiting.is_input_open() {
            reach_limit.lift();
        } else {
            reach_limit.resume(self.session.clock.now_ms());
        }
        let policy = self.waiting.policy(self.options);
        if std::mem::replace(&mut self.waiting.policy, policy) != policy {
            self.producer.set_wait_policy(policy);
        }
    }

    /// The time until [`Self::report_deliveries`] has something to say, even if nothing happens.
    pub(crate) fn report_in(&self) -> Option<Duration> {
        self.reporter.due_in()
    }

    pub(crate) fn report_deliveries(&mut self) -> Result<(), SendError> {
        // SIGKILL may follow before the drain is over.
        if self.session.interrupt.ends_input()
            && !std::mem::replace(&mut self.waiting.has_seen_signal, true)
            && !self.is_aborting()
        {
            self.update_policy();
            self.producer.send_open();
            self.producer.set_send_interval(Duration::ZERO);
            self.transaction.iter_mut().for_each(super::Transaction::commit_soon);
        }
        while let Ok(event) = self.events.try_recv() {
            self.report_event(event)?;
        }
        self.reporter.report_due(self.output);
        Ok(())
    }

    fn report_event(&mut self, event: Event) -> Result<(), SendError> {
        match event {
            Event::Delivery(delivery) => return self.report_delivery(&delivery),
            Event::Notice(ProducerNotice::Waiting(cause)) => self.report_wait(cause),
            Event::Notice(ProducerNotice::Resumed { after }) => {
                self.waiting.is_in_outage = false;
                self.reporter.report_resumed(after, self.output);
            }
            Event::Notice(ProducerNotice::MaybeDuplicated { tags, broker, cause }) => {
                self.report_duplicate(&tags, broker, cause);
            }
            Event::Notice(ProducerNotice::TimestampsRenewed) => {
                if self.waiting.clock_warnings.admit(message_time()) {
                    self.output.warn("the topic no longer accepts the clock's time at which some records were read, so they get the current time");
                }
            }
            Event::Notice(ProducerNotice::TimestampsReplaced { tags, why }) => {
                self.lines.add_rejected_times(tags.len() as u64, &why, self.lines.time.describe());
                let message = self.lines.take_message(self.options.fields.keeps_lines());
                if let Some(((severity, message), tag)) = message.zip(tags.iter().next()) {
                    self.output.report(severity, format_args!("{}: {message}", self.reporter.name_of(tag)));
                }
            }
        }
        Ok(())
    }

    fn report_duplicate(&mut self, tags: &Tags, broker: Option<BrokerId>, cause: DuplicateCause) {
        let Session { runtime, cluster, .. } = self.session;
        let request = || runtime.block_on(producer_expiration(cluster, broker));
        let why = match cause {
            DuplicateCause::Age(age) => {
                let expiration = *self.waiting.producer_expiration.get_or_insert_with(request);
                if age < expiration {
                    return;
                }
                let expiration = print_duration(expiration);
                format!("the broker may not detect duplicates of records older than {expiration} (producer.id.expiration.ms)")
            }
            DuplicateCause::NoIdempotence => "the broker detects no duplicates without idempotence".to_owned(),
            DuplicateCause::UnknownProducer => "the broker had forgotten the producer".to_owned(),
            DuplicateCause::Renumbered => {
                "its first attempt was stored if the broker then still accepted the record that it has rejected".to_owned()
            }
        };
        let which = self.reporter.name_of_all(tags);
        let message =
            format!("{which} may be stored twice: a request was repeated after an outage, and {why}");
        let severity = match cause {
            // Whoever turns that off accepts duplicates.
            DuplicateCause::NoIdempotence => Severity::Warning,
            // A directory's outage is a change of its holder, and the next one knows the latest writers whatever their age.
            DuplicateCause::Age(_) if matches!(cluster.bootstrap(), Bootstrap::Dial(_)) => Severity::Warning,
            _ => Severity::Failure,
        };
        self.output.report(severity, message);
    }

    fn explain_silence(&self) -> String {
        match self.session.full_replica() {
            Some(full) => format!("no acknowledgement has come, perhaps for this reason: {full}"),
            None => "no acknowledgement has come".to_owned(),
        }
    }

    fn report_wait(&mut self, cause: WaitCause) {
        self.waiting.is_in_outage = true;
        let (why, awaited) = match cause {
            // A coordinator on a full disk can only say that it is unavailable.
            WaitCause::Broker(why) => match self.session.lack_of_space() {
                Some(why) => (why.to_string(), "space"),
                None => (why.unwrap_or_else(|| self.explain_silence()), "the broker"),
            },
            WaitCause::Leader(error) => (error.to_string(), "a leader"),
            WaitCause::Space(why) => (why, "space"),
        };
        let reach_limit = self.session.cluster.running_reach_limit().unwrap_or(Duration::MAX);
        let timeout = print_duration(self.waiting.delivery_timeout.min(reach_limit));
        let limit = match self.waiting.policy {
            WaitPolicy::Unlimited => " without a limit".to_owned(),
            _ if self.transaction.is_some() => String::new(),
            WaitPolicy::BrokerAndSpace => format!(" for up to {timeout}"),
            _ => format!(" for up to {timeout} ('--wait' lifts that limit)"),
        };
        self.output.warn(format_args!("{why}; waiting for {awaited}{limit}"));
    }

    /// Waits for all acknowledgements. A second signal ends the wait; in a transaction, which can be aborted, the first
    /// does. The lines of a stream outlast an outage only until the end of the drain.
    pub(crate) fn flush(&mut self) -> Result<(), SendError> {
        let Session { clock, interrupt, .. } = self.session;
        let mut explain_at = None;
        // An error of stdout must not end the wait.
        let mut reported = Ok(());
        while !self.wait_briefly(Producer::flush) {
            reported = reported.and(self.report_deliveries());
            if interrupt.is_set() && self.transaction.is_some() {
                return reported;
            }
            let is_stream_stuck = self.waiting.has_read_stream && self.waiting.is_in_outage;
            if interrupt.is_repeated() || (is_stream_stuck && interrupt.is_set() && interrupt.is_time_over())
            {
                self.reporter.give_up();
                self.producer.give_up();
                break;
            }
            if interrupt.is_set()
                && clock.elapsed() >= *explain_at.get_or_insert(clock.elapsed() + SILENT_WAIT)
            {
                explain_at = Some(Duration::MAX);
                self.output
                    .info("sending the records that were already read; press Ctrl-C again to stop now");
            }
        }
        reported?;
        // After a flush, every delivery report has been sent, but some may still be in the forwarding task.
        while self.reporter.unacknowledged() > 0 {
            let Ok(event) = self.events.recv() else { break };
            self.report_event(event)?;
        }
        self.report_deliveries()?;
        Ok(self.output.flush_all()?)
    }

    /// Blocks the input while the buffer is full. In an outage, that must not keep a program from shutting down, so the buffer then
    /// grows by what the drain reads.
    pub(super) fn wait_for_capacity(&mut self) -> Result<(), SendError> {
        let interrupt = &self.session.interrupt;
        let mut has_capacity = false;
        while !(has_capacity || (interrupt.ends_input() && (self.is_over() || self.waiting.is_in_outage))) {
            has_capacity = self.wait_briefly(Producer::wait_for_capacity);
            if !has_capacity {
                interrupt.note_input();
                // The program may have exited meanwhile.
                self.update_policy();
            }
            self.report_deliveries()?;
        }
        // On a slow link, one block of input takes longer than a transaction may.
        self.transaction.as_mut().map_or(Ok(()), super::Transaction::check_time)
    }

    /// Returns whether `wait` has ended before it was time to look at signals and reports.
    fn wait_briefly(&mut self, wait: impl AsyncFnOnce(&mut Producer)) -> bool {
        let Session { runtime, clock, interrupt, .. } = self.session;
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = wait(&mut self.producer) => true,
                () = interrupt.changed() => false,
                () = clock.wait(REPORT_INTERVAL) => false,
            }
        })
    }
}

/// Forwards the producer's reports to the input thread, which may be blocked in `poll`.
pub(super) async fn forward(
    mut deliveries: UnboundedReceiver<Delivery>,
    mut notices: UnboundedReceiver<ProducerNotice>,
    events: std::sync::mpsc::Sender<Event>,
    waker: Arc<Waker>,
) {
    loop {
        let event = tokio::select! {
            biased;
            // The input thread stops listening after the last delivery.
            Some(notice) = notices.recv() => Event::Notice(notice),
            Some(delivery) = deliveries.recv() => Event::Delivery(delivery),
            else => return,
        };
        if events.send(event).is_err() {
            return;
        }
        waker.wake();
    }
}
