//! What the command line asks for, checked before an input or a connection is opened.

mod delivery;
mod records;
mod syntax;

use std::path::PathBuf;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::output::Output;
use klamm_client::ClientConfig;

use super::args::{Args, FirstOffset};
use crate::audit::AuditArgs;
use crate::ship::{self, Shipping};
use crate::write::decompress::IfCompressed;
use crate::write::parser::Syntax;
use crate::write::sender::{SendOptions, SizeLimit};

pub(super) struct Request<'a> {
    pub(super) job: Job<'a>,
    pub(super) syntax: Syntax,
    /// Its encoders are set later, because they may need a registry.
    pub(super) options: SendOptions,
    pub(super) limit: SizeLimit,
    pub(super) connection: &'a Connection,
    pub(super) target: Target,
    pub(super) config: ClientConfig,
    pub(super) audit: &'a AuditArgs,
    /// Whether a flag is checked against the topic, or writes to one, also without input.
    pub(super) always_needs_broker: bool,
    pub(super) is_dry_run: bool,
    /// Whether a dry run prints JSON.
    pub(super) prints_json: bool,
}

pub(super) enum Job<'a> {
    /// Reads each file once, or else standard input.
    Feed { files: &'a [PathBuf], if_compressed: IfCompressed },
    /// `--resume` and `--follow`.
    Ship(Shipping),
}

impl<'a> Request<'a> {
    pub(super) fn new(args: &'a Args, output: &mut Output) -> anyhow::Result<Self> {
        let syntax = syntax::syntax(args)?;
        let mut options = records::send_options(args, &syntax)?;
        let job = if args.ships() {
            Job::Ship(Shipping::new(&shipping_flags(args), &syntax)?)
        } else {
            Job::Feed { files: &args.files, if_compressed: syntax::if_compressed(args, &syntax) }
        };
        let config = delivery::config(args, job.shipping(), output)?;
        options.linger = delivery::linger(args, &config.producer);
        options.transaction = delivery::transaction(args, &config.producer);
        let always_needs_broker = args.audit.audit.is_some()
            || args.has_schema()
            || options.fixed.due.is_some()
            || options.fixed.partition.is_some();
        Ok(Self {
            job,
            limit: SizeLimit::new(&syntax, args.has_schema(), &config.producer),
            syntax,
            options,
            connection: &args.connection,
            target: args.connection.target()?,
            config,
            audit: &args.audit,
            always_needs_broker,
            is_dry_run: args.dry_run,
            prints_json: args.json,
        })
    }
}

impl Job<'_> {
    pub(super) fn shipping(&self) -> Option<&Shipping> {
        match self {
            Self::Feed { .. } => None,
            Self::Ship(shipping) => Some(shipping),
        }
    }
}

fn shipping_flags(args: &Args) -> ship::Flags<'_> {
    ship::Flags {
        topic: args.topic(),
        files: &args.files,
        name: args.shipper.as_deref(),
        follows: args.follow,
        starts_over: args.start_over,
        starts_at_end: args.offset == Some(FirstOffset::End),
        has_commit_interval: args.commit_every.is_some(),
        flush: args.flush,
    }
}
