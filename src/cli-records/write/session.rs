//! What the input thread of `produce` waits on: the runtime, the cluster, and signals.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::embedded::{Embedded, Unavailable};
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::runtime::Runtime;
use klamm_client::admin::LogDir;
use klamm_client::{
    Bootstrap, ClientError, ClientOptions, Cluster, retention_advice, retention_advice_after,
};
use klamm_protocol::ErrorCode;
use klamm_storage::checkpoint::META_PROPERTIES_FILE;
use klamm_storage::disk::{Disk as _, DiskSpace, RealDisk, lacks_inodes};
use klamm_types::{BrokerId, Clock, SystemClock, print_duration};

use super::interrupt::{Interrupt, SILENT_WAIT};
use super::waker::Waker;

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A broker that hangs must not delay the report of an outage.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);
/// A normal election takes less.
pub(crate) const REPORT_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct Session<'a> {
    pub(crate) runtime: &'a Runtime,
    pub(crate) cluster: Cluster,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) interrupt: Arc<Interrupt>,
    pub(crate) waker: Arc<Waker>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(runtime: &'a Runtime, cluster: Cluster, interrupt: Arc<Interrupt>) -> Self {
        let clock = Arc::clone(&cluster.options().clock);
        Self { runtime, cluster, clock, waker: Arc::clone(&interrupt.waker), interrupt }
    }

    /// The error to report while the disk of a log directory is full.
    pub(crate) fn lack_of_space(&self) -> Option<std::io::Error> {
        let Bootstrap::Dial(dial) = self.cluster.bootstrap() else { return None };
        let error = dial.check_room().err()?.to_string();
        Some(std::io::Error::other(format!("{error}{}", retention_advice_after(&error))))
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        match self.cluster.bootstrap() {
            Bootstrap::Dial(_) => self.lack_of_space().is_some(),
            Bootstrap::Addresses(_) => {
                let first = self.cluster.latest().brokers.keys().next().copied();
                first.is_some_and(|broker| self.runtime.block_on(is_broker_full(&self.cluster, broker)))
            }
        }
    }

    /// Names a broker of a cluster that has no space. A leader cannot say that it waits for a follower with a full disk.
    pub(crate) fn full_replica(&self) -> Option<String> {
        let brokers = Vec::from_iter(self.cluster.latest().brokers.keys().copied());
        if brokers.len() < 2 {
            return None;
        }
        let search = async {
            for broker in brokers {
                if is_broker_full(&self.cluster, broker).await {
                    return Some(format!("broker {broker}: the disk is full; {}", retention_advice()));
                }
            }
            None
        };
        self.runtime.block_on(async {
            tokio::select! {
                found = search => found,
                () = self.clock.wait(SEARCH_TIMEOUT) => None,
            }
        })
    }

    /// Resolves once the disk of a log directory is full. A coordinator that cannot write only returns NOT_COORDINATOR, which
    /// would be retried for a minute.
    pub(crate) async fn full_directory(&self) -> std::io::Error {
        loop {
            self.clock.wait(RETRY_PAUSE).await;
            if let Some(why) = self.lack_of_space() {
                return why;
            }
        }
    }

    /// Reports a full disk, and waits until it has space, `limit` has passed or the command `is_over`.
    pub(crate) fn wait_for_space(&self, why: &str, limit: Option<Duration>, is_over: impl Fn() -> bool) {
        let began = self.clock.elapsed();
        let length = limit.map_or_else(
            || "without a limit".to_owned(),
            |limit| format!("for up to {}", print_duration(limit)),
        );
        warn_directly(format_args!("{why}; waiting for space {length}"));
        while limit.is_none_or(|limit| self.clock.elapsed() < began + limit) && !is_over() {
            self.runtime.block_on(self.clock.wait(RETRY_PAUSE));
            if !self.is_disk_full() {
                return report_continuing(self.clock.elapsed() - began);
            }
        }
    }

    /// Awaits a request to `what`, and says so if that takes long.
    pub(crate) async fn reporting<E>(
        &self,
        what: &str,
        request: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let began = self.clock.elapsed();
        let mut request = pin!(request);
        self.interrupt.set_blocked(true);
        let outcome = tokio::select! {
            biased;
            outcome = &mut request => outcome,
            () = self.clock.wait(REPORT_AFTER) => {
                warn_directly(format_args!("{what} is unavailable; waiting for the broker"));
                request.await.inspect(|()| report_continuing(self.clock.elapsed() - began))
            }
        };
        self.interrupt.set_blocked(false);
        outcome
    }
}

/// Repeats `attempt` for as long as the cluster is unavailable, and says so.
pub(crate) async fn outlast_outage<T>(attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    outlast_outage_while(|| true, attempt).await
}

pub(crate) async fn outlast_outage_while<T>(
    may_wait: impl Fn() -> bool,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let clock = SystemClock::new();
    let mut has_waited = false;
    loop {
        match attempt().await {
            Err(error) if !may_wait() => return Err(error),
            Err(error) if error.downcast_ref().is_some_and(is_outage) || error.is::<Unavailable>() => {
                if !std::mem::replace(&mut has_waited, true) {
                    warn_directly(format_args!("{}; waiting without a limit", in_one_line(&error)));
                }
                clock.wait(RETRY_PAUSE).await;
            }
            Ok(done) if has_waited => {
                report_continuing(clock.elapsed());
                return Ok(done);
            }
            outcome => return outcome,
        }
    }
}

fn report_continuing(waited: Duration) {
    Output::new().info(format_args!("continuing after {}", print_duration(waited)));
}

/// Connects for `--wait`. A start on a full disk uses up the directory's reserve, so it is tried only once. No inodes are
/// reserved between runs.
pub(crate) async fn connect_patiently(
    connection: &Connection,
    options: &ClientOptions,
) -> anyhow::Result<(Cluster, Option<Embedded>)> {
    let Target::Dir(dir) = connection.target()? else {
        return outlast_outage(async || connection.connect(options.clone()).await).await;
    };
    let mut connection = connection.clone();
    connection.timeout.is_given = false;
    let mut has_reserve = dir.join(META_PROPERTIES_FILE).exists() && !lacks_inodes(&dir);
    outlast_outage(async || {
        if !std::mem::take(&mut has_reserve) {
            check_space(&dir)?;
        }
        connection.connect(options.clone()).await.or_else(|error| check_space(&dir).and(Err(error)))
    })
    .await
}

/// Whether `broker` says that it has no space.
async fn is_broker_full(cluster: &Cluster, broker: BrokerId) -> bool {
    let is_full = |dir: &LogDir| match (dir.total_bytes, dir.usable_bytes) {
        (Some(total), Some(usable)) => {
            DiskSpace { total_bytes: total.unsigned_abs(), usable_bytes: usable.unsigned_abs() }.is_full()
        }
        _ => false,
    };
    let dirs = cluster.briefly().log_dirs(broker, Some(&BTreeMap::new())).await.unwrap_or_default();
    !dirs.is_empty() && dirs.iter().all(is_full)
}

/// `dir` need not exist yet.
fn check_space(dir: &Path) -> anyhow::Result<()> {
    let space = std::path::absolute(dir)?.ancestors().find_map(|path| RealDisk::new().space(path).ok());
    ensure!(
        !space.is_some_and(DiskSpace::is_full),
        Unavailable(format!("{}: the disk is full; {}", dir.display(), retention_advice()))
    );
    Ok(())
}

/// A topic that is missing is no outage, although that error is retriable.
fn is_outage(error: &ClientError) -> bool {
    error.is_transient() && error.code() != Some(ErrorCode::UnknownTopicOrPartition)
}

/// Runs `start`, which the input has to wait for. After a signal, it has the time of the drain to succeed.
pub(crate) async fn start_or_give_up<T>(
    start: impl Future<Output = anyhow::Result<T>>,
    interrupt: &Interrupt,
) -> anyhow::Result<T> {
    let given_up = async {
        // Without a drain, a broker that is up still gets the lines that were read.
        SystemClock::new().wait(SILENT_WAIT).await;
        interrupt.time_over().await;
    };
    let why = tokio::select! {
        started = start => match started {
            Err(error) if interrupt.ends_input() => in_one_line(&error),
            started => return started,
        },
        () = given_up => "interrupted while waiting for the broker".to_owned(),
    };
    Output::new().error(format_args!("{why}; the input is not sent"));
    Err(Exit::Interrupted.into())
}
