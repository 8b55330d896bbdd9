//! The flags that say how and when records are delivered.

use std::time::Duration;

use klamm_cli_base::args::Target;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_client::{Acks, ClientConfig, ProducerOptions};
use klamm_record::Codec;

use crate::produce::args::{AcksArg, Args};
use crate::ship::{self, Shipping};
use crate::write::sender::{CommitInterval, Linger, TransactionOptions};

/// The default transaction timeout, which is the brokers' default `transaction.max.timeout.ms`.
const INPUT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The default `batch.size` with zstd, which compresses inputs above 256 KiB both faster and better.
const ZSTD_BATCH_BYTES: usize = 512 << 10;
/// A broker syncs a shipper's batches before it acknowledges them, and at most five are under way.
const SHIPPED_BATCH_BYTES: usize = 1_000_000;
/// The default of `--linger` with compression.
const COMPRESSED_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn config(
    args: &Args,
    shipping: Option<&Shipping>,
    output: &mut Output,
) -> anyhow::Result<ClientConfig> {
    let mut config = args.connection.client_config(output)?;
    if !args.wait && !args.follow {
        args.connection.timeout.limit_reaching(&config.client);
    }
    let producer = &mut config.producer;
    producer.leader_timeout =
        (args.connection.timeout.is_given && !args.wait).then_some(args.connection.timeout.time);
    if let Some(acks) = args.acks {
        producer.acks = match acks {
            AcksArg::None => Acks::None,
            AcksArg::Leader => Acks::Leader,
            AcksArg::All => Acks::All,
        };
    }
    if producer.idempotence == Some(true) && producer.acks != Acks::All {
        return Err(usage("'--acks': enable.idempotence=true requires --acks all"));
    }
    if let Some(given) = &args.compression {
        set_compression(given, producer)?;
    }
    if shipping.is_some() && producer.codec == Codec::None {
        producer.batch_bytes.get_or_insert(SHIPPED_BATCH_BYTES);
    } else if producer.codec == Codec::Zstd {
        producer.batch_bytes.get_or_insert(ZSTD_BATCH_BYTES);
    }
    if let Some(name) = &args.partitioner {
        producer.partitioner = name.parse().map_err(usage)?;
    }
    match args.transactional_id.clone().or_else(|| shipping.map(Shipping::transactional_id)) {
        Some(id) if id.is_empty() => return Err(usage("'--transactional-id' is empty")),
        Some(_) if !producer.is_idempotent() => {
            let flag = if shipping.is_some() { "shipping files" } else { "'--transactional-id'" };
            return Err(usage(format!("{flag} requires --acks all and enable.idempotence=true")));
        }
        Some(id) => {
            producer.transactional_id = Some(id);
            producer
                .transaction_timeout
                .get_or_insert(shipping.map_or(INPUT_TIMEOUT, |_| shipping_timeout(args)));
        }
        None if producer.transaction_timeout.is_some() => {
            output.warn("transaction.timeout.ms has no effect without '--transactional-id ID'");
        }
        None => {}
    }
    if matches!(args.connection.target()?, Target::Dir(_)) {
        klamm_directory::writing::make_idempotent(producer);
        producer.awaits_sync = args.report;
    }
    Ok(config)
}

/// `given` is the value of `--compression`.
fn set_compression(given: &str, producer: &mut ProducerOptions) -> anyhow::Result<()> {
    let (name, level) = given.split_once(':').map_or((given, None), |(n, l)| (n, Some(l)));
    producer.codec = Codec::from_name(name)
        .ok_or_else(|| usage(format!("'--compression {given}': expected none, gzip, snappy, lz4 or zstd")))?;
    if let Some(level) = level {
        let level = level
            .parse()
            .map_err(|_| usage(format!("'--compression {given}': the level is not a number")))?;
        producer.levels.push((producer.codec, level));
    }
    producer.compression().map_err(|error| usage(format!("'--compression {given}': {error}")))?;
    Ok(())
}

/// A transaction is committed after half of its timeout at the latest.
fn shipping_timeout(args: &Args) -> Duration {
    let interval = match args.commit_every {
        Some(CommitInterval::Time(time)) => time,
        _ => args.linger.unwrap_or_default(),
    };
    interval.saturating_mul(2).clamp(ship::TRANSACTION_TIMEOUT, INPUT_TIMEOUT)
}

pub(super) fn transaction(args: &Args, producer: &ProducerOptions) -> Option<TransactionOptions> {
    let mut every = args.commit_every;
    if args.ships() {
        every.get_or_insert(CommitInterval::Time(ship::COMMIT_INTERVAL.max(args.linger.unwrap_or_default())));
    }
    Some(TransactionOptions {
        id: producer.transactional_id.clone()?,
        every,
        is_repeatable: args.ships(),
        timeout: producer.transaction_timeout(),
        delivery_timeout: producer.delivery_timeout,
        begin_timeout: producer.leader_timeout,
    })
}

pub(super) fn linger(args: &Args, producer: &ProducerOptions) -> Linger {
    let waits_for_commit = args.ships() && args.linger.or(producer.linger) != Some(Duration::ZERO);
    let gathers =
        producer.codec != Codec::None && (waits_for_commit || producer.linger.is_none()) && !args.report;
    Linger {
        interval: args.linger.or(gathers.then_some(COMPRESSED_INTERVAL)).unwrap_or_default(),
        is_given: args.linger.is_some(),
        waits_for_commit,
        has_own_times: args.timestamp_field.is_some() || args.format.is_some() || args.reads_json(),
    }
}
