//! `klamm mirror run`: copies from the source until it is stopped.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::listen::parse_listen;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_client::{Cluster, Topics};
use klamm_copier::cluster_source::{ClusterSource, is_unused};
use klamm_copier::cluster_target::TargetOptions;
use klamm_copier::cluster_target::access::Scope;
use klamm_copier::mirror_target::MirrorTarget;
use klamm_copier::positions::Mirror;
use klamm_copier::{Options, Report, SAVE_TO, Selection};
use klamm_types::TargetFlags;

use super::fail_back::FailBackPlan;
use super::{Clusters, direction, mirrors_in_source, positions};
use crate::copying::{self, AccessArgs, CopyArgs, Metrics, SelectionArgs, exit_of, print_report};

const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// All partitions wait while a call to the target is retried for one of them. A mirror that follows gives up early, and
/// tries that partition again later.
const LEADER_TIMEOUT: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Copy topics into the target and keep them up to date.
///
/// Records are copied as they arrive. New topics and partitions, settings, group offsets, ACLs and quotas follow in
/// each interval. The process keeps no state: it can be stopped or killed, and started again on any host. A partition
/// that cannot be copied stops with a message while the others continue. The process ends when all its topics are
/// promoted.
///
/// Exit codes: 1 if a partition or a group could not be copied, or else 3 if the source has a corrupt batch, or deleted
/// records before they were copied.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("from", |arg| arg.required(true)),
    after_help = "\
Examples:
  klamm mirror run --from kafka1:9092 -b standby:9092
  klamm mirror run --from @main -b @standby 'orders-*' payments --throttle 50MiB
  klamm mirror run --from kafka1:9093 --from-config kafka.properties -b standby:9093 -F standby.properties
  klamm mirror run --from @main -b @standby orders --once --cut    # after an unclean election
  klamm mirror run --from @standby -b @main --fail-back --once         # shows what it would cut"
)]
pub(super) struct Args {
    #[command(flatten)]
    selection: SelectionArgs,

    /// Copy what the source has now, and exit
    #[arg(long)]
    once: bool,

    /// How often topics, settings, group offsets, ACLs and quotas are copied
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration, conflicts_with = "once")]
    interval: Duration,

    /// Replicas of new topics [default: the source's or the target's default, whichever is more]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Where the source has lost records, as in an unclean election, save them and cut them from the copy
    #[arg(long)]
    cut: bool,

    /// Turn topics of the target that were mirrored between these clusters into mirrors; what the target has
    /// written since the promotion is saved and cut. Implies --cut
    #[arg(long)]
    fail_back: bool,

    /// With --fail-back, proceed even if that cuts records or undoes a promotion of the target; without this, only
    /// show the plan then
    #[arg(long, requires_all = ["fail_back", "once"])]
    execute: bool,

    /// With --fail-back, only show the plan, even if it cuts nothing
    #[arg(long, requires = "fail_back", conflicts_with = "execute")]
    dry_run: bool,

    /// Where records are saved before they are cut, and group offsets before they are failed back
    #[arg(long, value_name = "DIR", default_value = SAVE_TO)]
    save_to: PathBuf,

    /// Serve Prometheus metrics at this address, as in :9309
    #[arg(long, value_name = "[HOST]:PORT", value_parser = parse_listen, conflicts_with = "once")]
    metrics: Option<String>,

    #[command(flatten)]
    access: AccessArgs,

    #[command(flatten)]
    copy: CopyArgs,

    #[command(flatten)]
    clusters: Clusters,
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.interval < INTERVAL_MIN {
        return Err(usage("'--interval' must be at least 100ms"));
    }
    let mut selection = args.selection.selection();
    copying::block_on(async {
        let metrics = Metrics::serve(args.metrics.as_deref(), 0, output).await?;
        let target = args.clusters.target_with(output, |options| {
            if !args.once {
                options.reach_limit.lift();
                options.leader_timeout = Some(LEADER_TIMEOUT);
                options.api_timeout = options.api_timeout.min(CALL_TIMEOUT);
            }
        });
        let target = target.await?;
        let source =
            args.clusters.source(&target, output).await?.ok_or_else(|| usage("'--from' is required"))?;
        if !args.once {
            source.options().reach_limit.lift();
        }
        let copies_positions = positions::take_out_of(&mut selection, &target).await?;
        if is_unused(&source, &*source.metadata(Topics::All).await?, &selection).await {
            let message = "the source has no topics to copy; '--from' is the source, and '-b' the target";
            if args.once {
                bail!(message);
            }
            output.warn(message);
        }
        let mut scope = args.access.scope(&args.selection);
        let reversed = direction::check(&target, &source, &mut selection, args.fail_back).await?;
        if let Some(name) = reversed.first().filter(|_| scope == Scope::Cluster) {
            scope = Scope::Nothing;
            output.warn(format_args!(
                "topic {name} is mirrored in the other direction, so it is left out, and so are ACLs and quotas; \
                 with '--exclude {}' they are copied",
                reversed.join(",")
            ));
        }
        let fail_back = if args.fail_back {
            FailBackPlan::new(&target, &source, &selection).await?
        } else {
            FailBackPlan::default()
        };
        if args.dry_run {
            fail_back.print(args.copy.json, output)?;
            output.info("nothing was changed: '--once --execute' in place of '--dry-run' fails back");
            return Ok(Exit::Done);
        }
        if fail_back.needs_consent() && !args.execute {
            fail_back.print(args.copy.json, output)?;
            bail!(
                "nothing was changed: failing back makes these topics of {} read-only, and cuts what they have \
                 received since the promotion; check the direction, and run it with '--once --execute'",
                target.bootstrap()
            );
        }
        let positions = copies_positions.then(|| Mirror::new(&source, &target, selection.clone()));
        let copy = Copy { source, target, selection, scope, fail_back, positions };
        let report = copy.run(args, metrics, output).await?;
        print_report(&report, args.copy.json, output)?;
        Ok(exit_of(&report, !args.once))
    })
}

/// A mirror that has passed its checks.
struct Copy {
    source: Cluster,
    target: Cluster,
    selection: Selection,
    scope: Scope,
    fail_back: FailBackPlan,
    positions: Option<Mirror>,
}

impl Copy {
    async fn run(
        self,
        args: &Args,
        metrics: Option<Arc<Metrics>>,
        output: &mut Output,
    ) -> anyhow::Result<Report> {
        let Self { source, target, selection, scope, fail_back, positions } = self;
        let options = Options {
            bytes_per_second_max: args.copy.bytes_per_second_max(),
            follow: (!args.once).then_some(args.interval),
            cuts_diverged: args.cut || args.fail_back,
            ..options(source.options().api_timeout)
        };
        let target_options = target_options(&target, &source, args.replication_factor, scope).await;
        let mut mirror =
            MirrorTarget::new(target.clone(), target_options, args.save_to.clone(), warn_directly).await?;
        mirror.fail_back(fail_back.changes);
        let source = ClusterSource::new(source, selection).empty_while_unused();
        let source = if scope == Scope::Nothing { source.without_access() } else { source };
        let copy = copying::copy(Arc::new(source), &mut mirror, &options, args.copy.json, metrics, output);
        let Some(mut positions) = positions else { return copy.await };
        if args.once {
            let mut report = copy.await?;
            if let Err(error) = positions.copy().await {
                let item = error.skipped();
                output.report(copying::severity_of(&item), &item);
                report.skipped.push(item);
            }
            return Ok(report);
        }
        tokio::select! {
            report = copy => report,
            never = positions::follow(&mut positions, &target) => never,
        }
    }
}

pub(super) async fn target_options(
    target: &Cluster,
    source: &Cluster,
    replication_factor: Option<i16>,
    scope: Scope,
) -> TargetOptions {
    let is_two_way = scope != Scope::Cluster && !mirrors_in_source(target, source).await.is_empty();
    TargetOptions { is_two_way, ..TargetOptions::mirror(replication_factor, scope) }
}

/// For one round that cuts nothing.
pub(super) fn options(patience: Duration) -> Options {
    Options {
        bytes_per_second_max: None,
        follow: None,
        follows_start: true,
        cuts_diverged: false,
        divergence_remedy: "'klamm mirror run --cut' saves them to a directory, cuts them and continues",
        source_compacts: true,
        source_flags: TargetFlags::default().with("-b", "SOURCE"),
        patience,
    }
}
