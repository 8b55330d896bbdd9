//! The controller of a command that continues the registration of the last command. Most commands change no metadata, so it
//! opens its log and elects itself only for the first decision.
//!
//! Until then the log says that the broker is fenced, as after any clean shutdown, and only the image has it unfenced.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;

use klamm_metadata::{Image, MetadataRecord, Promises};
use parking_lot::Mutex;

use super::super::brokers::{elect_after_restart, register_broker, unfence};
use super::super::error::ControllerError;
use super::super::preflight::FoundMetadata;
use super::super::thread::{Command, Shared};
use super::super::{Controller, ControllerOptions};
use super::Member;
use super::start::own_identity;

impl FoundMetadata {
    /// Whether the log of a standalone node was closed cleanly, and a new registration would change nothing but its epoch.
    pub fn may_continue(&self, options: &ControllerOptions, promises: &Promises) -> bool {
        let image = self.image();
        let Some(broker) = image.broker(options.node_id) else { return false };
        let node = own_identity(options, broker.incarnation_id, promises.clone());
        let is_same = |again: Image| again.broker(broker.id) == Some(broker);
        options.config.quorum.is_none()
            && options.clean_broker_epoch == Some(broker.epoch)
            && self.state.is_some()
            && self.replayed.is_closed_cleanly()
            && !image.in_transaction()
            && with_record(image, register_broker(&node, broker.epoch)).is_ok_and(is_same)
            && elect_after_restart(image, &options.config, &node, true).is_empty()
    }
}

impl Controller {
    /// Like [`Controller::start_on`], if [`FoundMetadata::may_continue`]. It writes nothing before the first request.
    pub fn continue_on(
        found: &FoundMetadata,
        options: ControllerOptions,
        promises: Promises,
    ) -> Result<Self, ControllerError> {
        let registered = found.image().broker(options.node_id);
        let (broker_epoch, incarnation_id) =
            registered.map(|it| (it.epoch, it.incarnation_id)).unwrap_or_default();
        let node = own_identity(&options, incarnation_id, promises);
        let image = with_record(found.image(), unfence(options.node_id, broker_epoch))?;
        let shared = Shared::new(image, found.replayed.snapshot, found.has_dynamic_voters().into());
        *shared.voter_ids.lock() = vec![options.node_id];
        shared.broker_epoch.store(broker_epoch, Ordering::Relaxed);
        let commands = Arc::new(Mutex::new(None));
        let open = {
            let (found, options, commands) = (found.clone(), options.clone(), Arc::downgrade(&commands));
            move |shared| {
                let mut member = Member::open(&found, &options, None, &commands, Some(shared))?;
                member.unfence_own_broker(node.clone()).map(|()| member)
            }
        };
        Self::spawn(Arc::clone(&shared), commands, options, None, move |it| {
            run_when_needed(open, &shared, it);
        })
    }
}

fn with_record(image: &Image, record: MetadataRecord) -> Result<Image, ControllerError> {
    let mut builder = image.builder();
    builder.apply(record).map_err(|error| ControllerError::Record(error.to_string()))?;
    Ok(builder.finish(image.end_offset(), image.epoch()))
}

fn run_when_needed(
    open: impl Fn(Arc<Shared>) -> Result<Member, ControllerError>,
    shared: &Arc<Shared>,
    commands: &Receiver<Command>,
) {
    let mut outcome = Ok(());
    for command in commands {
        match command {
            Command::Shutdown(reply) => return drop(reply.send(outcome)),
            // The log has not grown since the last command has maintained it.
            Command::Maintain => {}
            // The handle rejects a request that is dropped.
            _ if outcome.is_err() => {}
            command => match open(Arc::clone(shared)) {
                Ok(member) => return member.run(Some(command), commands),
                Err(error) => {
                    shared.fail(&error.to_string());
                    outcome = Err(error);
                }
            },
        }
    }
}
