//! The first writes of a start: the directories are formatted if they are new, and the controller opens the metadata
//! log.

use std::ops::Range;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_controller::{Controller, ControllerOptions, mark_incarnation};
use klamm_metadata::{BrokerEndpoint, Image, configured_features};
use klamm_server::{Authenticator, Certificates, OutgoingOptions};
use klamm_storage::LogDirectories;
use klamm_types::{Clock, random};
use tracing::warn;

use super::listeners::controller_endpoints;
use super::quorum::member_options;
use super::{Prepared, backup, enforcing, topic_defaults};
use crate::error::StartError;
use crate::lifecycle::Registration;

/// A node whose controller runs and whose partition logs are not open yet.
pub(super) struct Opened {
    pub(super) node_id: i32,
    pub(super) cluster_id: String,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) directories: Arc<LogDirectories>,
    pub(super) controller: Controller,
    pub(super) authenticator: Arc<Authenticator>,
    /// The advertised client endpoints.
    endpoints: Vec<BrokerEndpoint>,
    /// Its topics were created under the configuration of a broker other than klamm.
    is_adopted: bool,
    /// See [`Registration::keeps`].
    keeps: Option<bool>,
    /// It has started standalone, so its controller has registered its broker.
    pub(super) is_alone: bool,
    /// See [`klamm_server::BrokerOptions::producer_ids`].
    pub(super) producer_ids: Range<i64>,
    pub(super) backup: Option<backup::OpenedBackup>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) calls: OutgoingOptions,
}

/// Claims the directories for this cluster, and starts the controller.
pub(super) fn open(prepared: Prepared, cluster_id: String) -> Result<Opened, StartError> {
    let Prepared { config, clock, listens, endpoints, rules, certificates, calls, directories, validated } =
        prepared;
    directories.claim(&cluster_id, validated.node_id, random::id)?;
    validated.restore_topic_ids(&directories)?;
    let node_id = validated.node_id;
    let found = &validated.found;
    let is_alone = validated.is_alone;
    let is_adopted = found.is_adopted(node_id);
    directories.follow_hold(found.image().promises().hold());
    let backup = backup::open(&directories, found.image(), listens, clock.now_ms())?;
    let (config, keeps) = topic_defaults::apply(config, &directories, &validated)?;
    let config = match &backup {
        Some(opened) => opened.configure(config, found.image(), listens),
        None if is_adopted => enforcing(adopted(config), found.image().acls().count()),
        None => enforcing(config, found.image().acls().count()),
    };
    let config =
        if directories.all().iter().any(|it| it.ignores_case()) { config.ignoring_case() } else { config };
    let config = Arc::new(config.with_node_id(node_id));
    warn_of_unusable_tokens(found.image(), &config);
    if !certificates.is_empty() {
        certificates.follow(&found.image().broker_config(&config, node_id), found.image());
    }
    let metadata = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    let options = ControllerOptions {
        home: metadata.context().clone(),
        metadata_dir: metadata.path().to_owned(),
        metadata_dir_id: metadata.id().unwrap_or_default(),
        log_dir_ids: directories.log_dir_ids(),
        cluster_id: cluster_id.clone(),
        node_id,
        has_several_voters: !is_alone,
        clock: Arc::clone(&clock),
        config: Arc::clone(&config),
        endpoints: endpoints.clone(),
        controller_endpoint: controller_endpoints(&config).into_iter().next(),
        clean_broker_epoch: directories.clean_broker_epoch(),
    };
    let member = |quorum| member_options(quorum, &config, calls.controllers.clone(), &validated);
    let promises = found.image().promises().with_own(node_id, keeps, directories.hold());
    let continued = metadata
        .last_command()
        .filter(|_| config.is_command() && backup.is_none() && found.may_continue(&options, &promises));
    let producer_ids = continued.map_or(0..0, |last| last.producer_ids.clone());
    let controller = match continued {
        Some(_) => Controller::continue_on(found, options, promises)?,
        None => Controller::start_on(found, options, config.quorum.as_ref().map(member), promises)?,
    };
    let authenticator = Authenticator::new(rules, controller.clone(), Arc::clone(&clock));
    Ok(Opened {
        node_id,
        cluster_id,
        config,
        directories,
        controller,
        authenticator,
        endpoints,
        is_adopted,
        keeps,
        is_alone,
        producer_ids,
        backup,
        clock,
        certificates,
        calls,
    })
}

fn warn_of_unusable_tokens(image: &Image, config: &BrokerConfig) {
    let tokens = image.delegation_tokens().len();
    if tokens > 0 && config.tokens.secret_key.is_none() {
        warn!(
            "the cluster has {tokens} delegation tokens, but clients cannot authenticate with them: \
            delegation.token.secret.key is not \
            set"
        );
    }
}

/// The registration of this incarnation.
pub(super) fn registration(opened: &Opened) -> Registration {
    let Opened { node_id, config, directories, .. } = opened;
    let registered = opened.controller.image().broker(*node_id).map(|broker| broker.incarnation_id);
    let is_controller = config.quorum.as_ref().is_some_and(|quorum| quorum.is_controller);
    Registration {
        node_id: *node_id,
        cluster_id: opened.cluster_id.clone(),
        incarnation_id: registered
            .filter(|_| opened.is_alone)
            .unwrap_or_else(|| mark_incarnation(random::id(), opened.is_adopted)),
        endpoints: opened.endpoints.clone(),
        controller_endpoints: if is_controller { controller_endpoints(config) } else { Vec::new() },
        rack: config.rack.clone(),
        configured: configured_features(config),
        keeps: opened.keeps,
        promises: opened.controller.image().promises().with_own(*node_id, opened.keeps, directories.hold()),
        log_dir_ids: directories.log_dir_ids(),
        previous_broker_epoch: directories.clean_broker_epoch().unwrap_or(-1),
    }
}

/// The configuration for a directory whose topics were created under a server.properties of Kafka.
fn adopted(config: BrokerConfig) -> BrokerConfig {
    if config.is_command() {
        return config;
    }
    let (config, kept_in_doubt) = config.with_unknown_file();
    if !kept_in_doubt.is_empty() {
        warn!(
            "Apache Kafka served this directory, and its server.properties is unknown. Until it is given, klamm \
            deletes no records by age in topics without settings of their own, and no committed offsets. Give the \
            file with --config, or the settings with {}",
            kept_in_doubt.iter().map(|key| format!("--set {key}=…")).collect::<Vec<_>>().join(" ")
        );
    }
    config
}
