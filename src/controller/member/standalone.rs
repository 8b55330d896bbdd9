//! The broker of a standalone node. It starts and stops with its controller, so it sends no registration and no
//! heartbeats: the controller registers and unfences it at startup, and fences it at shutdown.

use std::sync::atomic::Ordering;

use klamm_metadata::MetadataRecord;
use klamm_metadata::record::LEVEL_CONTROLLER_REGISTRATION;
use klamm_protocol::ApiError;
use tokio::sync::oneshot;

use super::super::brokers::{
    NodeIdentity, elect_after_restart, fence, register_broker, register_controller, unfence,
};
use super::super::decision::{Context, Decision, DecisionResponse};
use super::super::error::ControllerError;
use super::super::job::{Job, Pending, level_of};
use super::super::quorum::QuorumLog as _;
use super::Member;

/// Yields the records of one batch.
type Step = Box<dyn Fn(&Context<'_>) -> Vec<MetadataRecord> + Send>;

impl DecisionResponse for Result<(), ApiError> {
    fn reject(&mut self, rejection: &ApiError) {
        *self = Err(rejection.clone());
    }
}

impl Member {
    /// Becomes the active controller, registers and unfences the broker, and elects it for its partitions.
    pub(super) fn register_own_broker(&mut self, node: NodeIdentity) -> Result<(), ControllerError> {
        self.process_events();
        let node_id = node.node_id;
        let registered = self.image.broker(node_id).map(|broker| broker.epoch);
        let was_clean = node.clean_broker_epoch.is_some() && node.clean_broker_epoch == registered;
        let is_supported = level_of(&self.image) >= LEVEL_CONTROLLER_REGISTRATION;
        let controller = Vec::from_iter(is_supported.then(|| register_controller(&node)));
        let promises = self.image.promises_to_register().merged(node.promises.features());
        let broker = NodeIdentity { promises, ..node.clone() };
        self.finish_start(vec![
            Box::new(move |_| controller.clone()),
            Box::new(move |context| vec![register_broker(&broker, context.next_offset)]),
            Box::new(move |context| {
                Vec::from_iter(context.image().broker(node_id).map(|broker| unfence(node_id, broker.epoch)))
            }),
            Box::new(move |context| {
                elect_after_restart(context.image(), context.static_config, &node, was_clean)
            }),
        ])?;
        let epoch = self.image.broker(node_id).map_or(-1, |broker| broker.epoch);
        self.shared.broker_epoch.store(epoch, Ordering::Relaxed);
        Ok(())
    }

    /// Becomes the active controller, and unfences the broker under its last registration.
    pub(super) fn unfence_own_broker(&mut self, node: NodeIdentity) -> Result<(), ControllerError> {
        self.continued = Some(node);
        self.process_events();
        let record = unfence(self.node_id, self.shared.broker_epoch.load(Ordering::Relaxed));
        self.finish_start(vec![Box::new(move |_| vec![record.clone()])])
    }

    /// Ends the standalone operation once another broker has registered or another voter was added.
    pub(super) fn note_other_nodes(&self) {
        let has_others =
            || !self.quorum.is_only_voter() || self.image.brokers().keys().any(|id| *id != self.node_id);
        if self.is_standalone() && self.peers.is_some() && has_others() {
            tracing::info!("another node has joined: this node is no longer standalone");
            self.shared.is_member.send_replace(true);
        }
    }

    /// Fences the broker, so that the next one on this directory need not wait for its session to expire.
    pub(super) fn fence_own_broker(&mut self) -> Result<(), ControllerError> {
        let Some(broker) = self.image.broker(self.node_id).filter(|_| !self.has_failed()) else {
            return Ok(());
        };
        let record = match &self.continued {
            // A new registration is fenced too. Its epoch in the clean shutdown file shows how far this log has reached.
            Some(node) => {
                let epoch = self.quorum.log().end_offset().0;
                self.shared.broker_epoch.store(epoch, Ordering::Relaxed);
                register_broker(node, epoch)
            }
            None => fence(broker.id, broker.epoch),
        };
        // It is flushed but not published: the handles keep the image in which the broker was serving.
        let (job, _) = job_of(Box::new(move |_| vec![record.clone()]));
        self.decide(vec![job]);
        self.check_log()
    }

    fn check_log(&self) -> Result<(), ControllerError> {
        self.shared
            .failure
            .get()
            .map_or(Ok(()), |failure| Err(ControllerError::System(failure.description().to_owned())))
    }

    /// Appends the steps' records, and flushes them with those of the election, which no request or other node has seen yet. A
    /// quorum of one has committed them when this returns.
    fn finish_start(&mut self, steps: Vec<Step>) -> Result<(), ControllerError> {
        let (jobs, results): (Vec<_>, Vec<_>) = steps.into_iter().map(job_of).unzip();
        self.decide(jobs);
        self.quorum.log_mut().defers_flush = false;
        self.guard(|member| member.quorum.log_mut().flush());
        self.process_events();
        self.check_log()?;
        results.into_iter().try_for_each(|mut result| match result.try_recv() {
            Ok(result) => {
                result.map_err(|rejection| ControllerError::Record(rejection.description().to_owned()))
            }
            Err(_) => {
                Err(ControllerError::System("the only voter is not the leader of its quorum".to_owned()))
            }
        })
    }
}

fn job_of(step: Step) -> (Box<dyn Job>, oneshot::Receiver<Result<(), ApiError>>) {
    let (reply, result) = oneshot::channel();
    let decide = move |context: &mut Context<'_>| {
        let records = step(context);
        let response = context.apply(&records);
        Decision { records: if response.is_ok() { records } else { Vec::new() }, response }
    };
    (Box::new(Pending::new(decide, reply)), result)
}
