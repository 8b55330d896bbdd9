//! `klamm produce`: sends records from standard input or files to a topic.
//!
//! Nothing is dropped silently: empty lines are records, each failure is reported with its line number, and the exit
//! code is 0 only if every record was acknowledged (with `-d`, synced to disk).
//!
//! 1. [`run`] turns the [`args`] into a [`request`], and loads the [`schemas`].
//! 2. [`send`] checks the [`inputs`], and connects to a cluster or to the directory's broker.
//! 3. [`feed`] reads each input once, or [`ship`] continues each file from its position. Both parse and send with
//!    [`crate::write`].
//! 4. [`finish`] waits for the directory's sync.

mod args;
mod feed;
mod inputs;
mod request;
mod schemas;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
pub use args::Args;
use feed::Feed;
use inputs::CheckedInput;
use klamm_cli_base::args::Target;
use klamm_cli_base::embedded::Embedded;
use klamm_cli_base::exit::{BadFile, Exit, Usage, has_failed, in_one_line};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientConfig, Cluster};
use klamm_storage::disk::RunningWriter;
use request::{Job, Request};
use schemas::Schemas;

use crate::audit::Auditor;
use crate::audit_tally::Side;
use crate::ship::{self, DryRun, Shipping};
use crate::write::interrupt::{CommittingSignals, Interrupt};
use crate::write::sender::{Encoders, SendOptions, Sender, TransactionOptions};
use crate::write::session::{Session, connect_patiently, start_or_give_up};

/// The cluster, or the directory's broker.
struct Destination {
    cluster: Cluster,
    embedded: Option<Embedded>,
    /// Set if signals had to be caught before the connection was made.
    interrupt: Option<Arc<Interrupt>>,
}

/// Failed records are reported on stderr and set exit code 1; they do not make this return an error.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let mut request = Request::new(args, output)?;
    let schemas = Schemas::load(args)?;
    match &request.job {
        Job::Ship(shipping) if request.is_dry_run => {
            request.options.encoders = preview_encoders(schemas, &request.config, output)?;
            preview(&request, shipping, output)
        }
        Job::Ship(_) if has_nothing_to_ship(&request) => Ok(Exit::Done),
        Job::Ship(_) | Job::Feed { .. } => send(request, schemas, output),
    }
}

fn send(mut request: Request<'_>, mut schemas: Schemas<'_>, output: &mut Output) -> anyhow::Result<Exit> {
    let inputs = inputs::check_all(&request, output)?;
    limit_outages(&mut request, &inputs);
    let runtime = Runtime::new(2)?;
    // A usage error must come before a directory is opened.
    request.audit.check()?;
    if matches!(request.target, Target::Dir(_)) {
        // A directory advertises no registry, so its schemas need no broker.
        schemas = schemas.resolved(&request.config, &runtime, output)?;
    }
    if drains(&request, &inputs) {
        output.ignore_errors_after_signal();
    }
    let (destination, auditor) = if request.options.waits {
        (connect(&request, &inputs, &runtime)?, prepare(&mut request, schemas, &runtime, output)?)
    } else {
        // A wrong audit topic or schema must create nothing.
        let auditor = prepare(&mut request, schemas, &runtime, output)?;
        (connect(&request, &inputs, &runtime)?, auditor)
    };
    let Destination { cluster, embedded, interrupt } = destination;
    let _announced = announce_shipper(&request);
    let exit = start_session(&request, &runtime, cluster, interrupt)
        .and_then(|session| send_records(&request, inputs, &session, auditor.as_ref(), output));
    finish(exit, embedded, auditor, runtime)
}

/// The lines of a stream wait without a limit, unless the user has named one.
fn limit_outages(Request { config, connection, options, .. }: &mut Request<'_>, inputs: &[CheckedInput]) {
    if inputs.iter().any(CheckedInput::is_open_stream) {
        config.client.reach_limit.lift();
    }
    let producer = &mut config.producer;
    let timeout = connection.timeout;
    let has_own_limit =
        options.waits || producer.is_delivery_timeout_given || producer.transactional_id.is_some();
    if timeout.is_given && !has_own_limit && inputs.iter().any(CheckedInput::is_stream) {
        producer.set_delivery_timeout(timeout.time);
    }
}

/// Whether an input is read on after a signal.
fn drains(request: &Request<'_>, inputs: &[CheckedInput]) -> bool {
    !request.options.drain.time.is_zero() && inputs.iter().any(CheckedInput::is_pipe)
}

/// Starts the audit, and sets up the encoders.
fn prepare(
    request: &mut Request<'_>,
    schemas: Schemas<'_>,
    runtime: &Runtime,
    output: &mut Output,
) -> anyhow::Result<Option<Auditor>> {
    let Request { audit, connection, config, options, .. } = request;
    let auditor = Auditor::start(audit, Side::Produced, None, connection, &config.client)?;
    options.encoders = schemas.encoders(config, runtime, output)?;
    Ok(auditor)
}

fn connect(request: &Request<'_>, inputs: &[CheckedInput], runtime: &Runtime) -> anyhow::Result<Destination> {
    let Request { connection, config, options, .. } = request;
    let connecting = async {
        if options.waits {
            connect_patiently(connection, &config.client).await
        } else {
            connection.connect(config.client.clone()).await
        }
    };
    if !drains(request, inputs) {
        // A signal ends the process until it has a broker.
        let (cluster, embedded) = runtime.block_on(connecting)?;
        return Ok(Destination { cluster, embedded, interrupt: None });
    }
    // A program may be writing already.
    let interrupt = catch_signals(options, runtime)?;
    let (cluster, embedded) = runtime.block_on(start_or_give_up(connecting, &interrupt))?;
    Ok(Destination { cluster, embedded, interrupt: Some(interrupt) })
}

fn catch_signals(options: &SendOptions, runtime: &Runtime) -> anyhow::Result<Arc<Interrupt>> {
    let signals =
        options.transaction.as_ref().map_or(CommittingSignals::None, TransactionOptions::committing_signals);
    Ok(Interrupt::listen(runtime, signals, options.drain)?)
}

/// Tells other commands on the directory that this shipper is running.
fn announce_shipper(request: &Request<'_>) -> Option<RunningWriter> {
    match (&request.job, &request.target, &request.config.producer.transactional_id) {
        (Job::Ship(_), Target::Dir(dir), Some(id)) => RunningWriter::announce(dir, id),
        _ => None,
    }
}

fn start_session<'a>(
    request: &Request<'_>,
    runtime: &'a Runtime,
    cluster: Cluster,
    interrupt: Option<Arc<Interrupt>>,
) -> anyhow::Result<Session<'a>> {
    let _inside = runtime.enter();
    let interrupt = match interrupt {
        Some(interrupt) => interrupt,
        None => catch_signals(&request.options, runtime)?,
    };
    Ok(Session::new(runtime, cluster, interrupt))
}

fn send_records(
    Request { job, syntax, options, limit, config, .. }: &Request<'_>,
    inputs: Vec<CheckedInput>,
    session: &Session<'_>,
    auditor: Option<&Auditor>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let _inside = session.runtime.enter();
    let tally = auditor.map(Auditor::tally);
    let sender = Sender::start(session, options, config.producer.clone(), *limit, tally, output)?;
    match job {
        Job::Feed { if_compressed, .. } => {
            Feed::new(session, syntax, options, sender, *if_compressed).run(inputs)
        }
        Job::Ship(shipping) => ship::run(session, shipping, syntax, options, sender),
    }
}

/// Syncs the log directory and writes the audit counts before the outcome is reported, also after a failure.
fn finish(
    exit: anyhow::Result<Exit>,
    embedded: Option<Embedded>,
    auditor: Option<Auditor>,
    runtime: Runtime,
) -> anyhow::Result<Exit> {
    if let Some(embedded) = embedded {
        runtime
            .block_on(embedded.stop_after(has_failed(&exit)))
            .context("the written records may not be synced to disk")?;
    }
    let counted = auditor.map_or(Ok(()), Auditor::close);
    let exit = exit?;
    counted?;
    // Nothing is in flight, and connections close with the process.
    runtime.shutdown_timeout(Duration::ZERO);
    Ok(exit)
}

/// Such a shipper starts no broker.
fn has_nothing_to_ship(request: &Request<'_>) -> bool {
    match (&request.job, &request.target, &request.config.producer.transactional_id) {
        (Job::Ship(shipping), Target::Dir(dir), Some(id)) if !request.always_needs_broker => {
            ship::is_needless(dir, shipping, &request.syntax, id)
        }
        _ => false,
    }
}

/// A dry run goes on without a registry that cannot be asked.
fn preview_encoders(
    schemas: Schemas<'_>,
    config: &ClientConfig,
    output: &mut Output,
) -> anyhow::Result<Encoders> {
    match schemas.encoders(config, &Runtime::new(0)?, output) {
        Err(error) if !error.is::<BadFile>() && !error.is::<Usage>() => {
            output
                .error(format_args!("{}; the lines are not checked against the schema", in_one_line(&error)));
            Ok(Encoders::default())
        }
        encoders => encoders,
    }
}

fn preview(request: &Request<'_>, shipping: &Shipping, output: &mut Output) -> anyhow::Result<Exit> {
    let Request { connection, ref config, limit, prints_json, .. } = *request;
    let dry_run = DryRun { connection, config, limit, prints_json };
    let exit = ship::dry_run(&dry_run, shipping, &request.syntax, &request.options, output)?;
    connection.confirm_preview(exit, output)
}
