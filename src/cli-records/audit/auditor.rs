//! Writes the audit counts of a producer or consumer to the audit topic, periodically and on exit. It runs on its own
//! thread so that it never delays the records being counted.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::usage;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientOptions, Cluster, Delivery, NewRecord, Producer, ProducerOptions, TopicHandle};
use klamm_directory::require_log_directory;
use klamm_types::{TopicName, random};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::audit_tally::{Count, Counted, Side, Tally, VERSION};

/// How often counts are written.
const REPORT: Duration = Duration::from_secs(10);
/// After this many intervals without new counts, a heartbeat record shows that the session is still alive.
const QUIET_MAX: u32 = 6;

/// The audit flags of `produce` and `consume`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct AuditArgs {
    /// Count records by topic and minute, and write the counts to this topic for 'klamm audit'
    #[arg(long, value_name = "TOPIC", hide_short_help = true)]
    pub(crate) audit: Option<String>,

    /// The name to report counts under. Consumers with different names are each expected to read every record [default:
    /// the group, or else the client.id]
    #[arg(long, value_name = "NAME", requires = "audit", hide_short_help = true)]
    audit_as: Option<String>,
}

impl AuditArgs {
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        if let Some(topic) = &self.audit {
            TopicName::new(topic).map_err(|error| usage(format!("'--audit': {error}")))?;
        }
        Ok(())
    }
}

pub(crate) struct Auditor {
    tally: Arc<Mutex<Tally>>,
    close: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<()>>,
}

struct Reporter {
    side: Side,
    name: String,
    session: String,
    since: i64,
}

impl Auditor {
    /// Starts counting if `--audit` is given. The audit topic exists when this returns.
    pub(crate) fn start(
        args: &AuditArgs,
        side: Side,
        name: Option<&str>,
        connection: &Connection,
        client: &ClientOptions,
    ) -> anyhow::Result<Option<Self>> {
        let Some(topic) = args.audit.clone() else { return Ok(None) };
        args.check()?;
        let target = connection.target()?;
        // Only a producer may create a new log directory.
        if let (Target::Dir(dir), Side::Consumed) = (&target, side) {
            klamm_cli_base::buckets::require_local(dir)?;
            require_log_directory(dir)?;
        }
        let identity = Reporter {
            side,
            name: args.audit_as.as_deref().or(name).unwrap_or(&client.client_id).to_owned(),
            session: random::id().to_string(),
            since: client.clock.now_ms(),
        };
        let tally = Arc::<Mutex<Tally>>::default();
        let client = client.clone();
        let (close, closing) = oneshot::channel();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let counted = Arc::clone(&tally);
        let connection = connection.clone();
        let work = move || {
            let runtime = Runtime::new(if matches!(target, Target::Dir(_)) { 2 } else { 0 })?;
            runtime.block_on(async {
                let (cluster, embedded) = connection.connect(client.clone()).await?;
                let outcome = async {
                    let mut writer = Writer::open(cluster, client, &topic, identity).await?;
                    let _ = ready.send(());
                    writer.run(&counted, closing).await
                };
                let outcome = outcome.await;
                if let Some(embedded) = embedded {
                    embedded.stop().await?;
                }
                outcome
            })
        };
        let thread = std::thread::Builder::new().name("audit".to_owned()).spawn(work)?;
        let auditor = Self { tally, close, thread };
        match is_ready.recv() {
            Ok(()) => Ok(Some(auditor)),
            // The thread failed before it was ready; joining it yields the error.
            Err(_) => auditor.close().map(|()| None),
        }
    }

    pub(crate) fn tally(&self) -> Arc<Mutex<Tally>> {
        Arc::clone(&self.tally)
    }

    /// Writes the final counts and marks the session as closed.
    pub(crate) fn close(self) -> anyhow::Result<()> {
        let _ = self.close.send(());
        self.thread.join().map_err(|_| anyhow::anyhow!("the audit thread panicked"))?
    }
}

struct Writer {
    identity: Reporter,
    client: ClientOptions,
    producer: Producer,
    topic: TopicHandle,
    delivered: mpsc::UnboundedReceiver<Delivery>,
    failed: Option<String>,
    quiet: u32,
}

impl Writer {
    async fn open(
        cluster: Cluster,
        client: ClientOptions,
        topic: &str,
        identity: Reporter,
    ) -> anyhow::Result<Self> {
        let (mut producer, delivered) = Producer::start(cluster, ProducerOptions::default())?;
        let topic = producer.open_topic(topic).await?;
        Ok(Self { identity, client, producer, topic, delivered, failed: None, quiet: 0 })
    }

    async fn run(&mut self, tally: &Mutex<Tally>, mut closing: oneshot::Receiver<()>) -> anyhow::Result<()> {
        let clock = Arc::clone(&self.client.clock);
        loop {
            let is_closing = tokio::select! {
                _ = &mut closing => true,
                () = clock.wait(REPORT) => false,
            };
            let changed = tally.lock().changed();
            self.quiet = if changed.is_empty() { self.quiet + 1 } else { 0 };
            let is_quiet = self.quiet >= QUIET_MAX;
            for counted in changed {
                self.write(Some(counted), false)?;
            }
            if is_closing || is_quiet {
                self.quiet = 0;
                self.write(None, is_closing)?;
            }
            self.producer.flush().await;
            self.check_deliveries();
            if is_closing {
                return match self.failed.take() {
                    Some(why) => Err(anyhow::anyhow!("audit counts were not acknowledged: {why}")),
                    None => Ok(()),
                };
            }
        }
    }

    fn write(&mut self, counted: Option<Counted>, closed: bool) -> anyhow::Result<()> {
        let Reporter { side, name, session, since } = &self.identity;
        let at = self.producer.generate_time();
        // A later count for the same bucket has the same key, so compaction keeps only the latest.
        let key = match &counted {
            Some(counted) => format!("{session}/{}/{}", counted.topic, counted.bucket),
            None => session.clone(),
        };
        let count = Count {
            audit: VERSION,
            side: *side,
            name: name.clone(),
            session: session.clone(),
            since: *since,
            at,
            closed,
            counted,
        };
        let value = serde_json::to_vec(&count)?;
        let record =
            NewRecord { partition: None, timestamp_ms: at, key: Some(key.as_bytes()), value: Some(&value) };
        self.producer.append(self.topic, record, &[], 0)?;
        Ok(())
    }

    fn check_deliveries(&mut self) {
        while let Ok(delivery) = self.delivered.try_recv() {
            if let Err(error) = delivery.outcome {
                self.failed = Some(error.to_string());
            }
        }
    }
}
