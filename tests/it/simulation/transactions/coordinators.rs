//! Who holds the coordinators: records are appended at once, answers and markers wait until they are committed, a failed
//! append costs the shard. What decides is klamm's.

use std::collections::HashMap;

use klamm_coordinator::transactions::{
    self, ClientRequest, Effects, Marker, MarkerId, MarkerResponse, MarkerResult, Response, Shard,
    StepContext,
};
use klamm_coordinator::{Client, Token};
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_storage::AppendOrigin;
use klamm_types::{Offset, ProducerId};

use super::client::{Call, Reply, Request};
use super::flaw::Flaw;
use super::world::{COORDINATORS, DATA, DATA_PARTITIONS, Event, OFFSETS, Then, Verification, World};

/// A coordinator of transactions at work.
#[derive(Default)]
pub struct Transactions {
    pub shard: Shard,
    /// How often it was loaded.
    life: u64,
    waiting: HashMap<Token, Waiting>,
    /// The last marker of each transaction, for a mistake.
    markers: HashMap<Str, MarkerId>,
}

/// A coordinator of groups at work.
#[derive(Default)]
pub struct Groups {
    pub shard: klamm_coordinator::Shard,
}

enum Waiting {
    Call(Call),
    Verification(Verification),
}

/// The transactional id of a program; its group has the same name.
pub fn name_of(program: usize) -> Str {
    Str::from(format!("program-{program}"))
}

/// Which coordinators a program has, of its transactions and of its group.
pub fn coordinator_of(program: usize) -> usize {
    program % COORDINATORS as usize
}

fn state_partition(coordinator: usize) -> usize {
    (DATA_PARTITIONS + COORDINATORS) as usize + coordinator
}

pub fn offsets_partition(coordinator: usize) -> usize {
    DATA_PARTITIONS as usize + coordinator
}

impl World {
    /// A request to a transaction's coordinator.
    pub fn coordinate(&mut self, call: Call) {
        let (producer_id, producer_epoch) = call.producer;
        let transactional_id = name_of(call.program);
        let end_version = if call.bumps_epochs { 5 } else { 4 };
        let (version, request) = match &call.request {
            Request::Init(before) => {
                if before.is_none() {
                    self.takers[call.program] = Some(call.process);
                }
                let (producer_id, producer_epoch) = before.unwrap_or((-1, -1));
                let timeout = if self.has_time_limits { 400 } else { 600_000 };
                let request = InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: timeout,
                    producer_id,
                    producer_epoch,
                    ..InitProducerIdRequest::default()
                };
                (5, transactions::Request::InitProducerId(request))
            }
            Request::Add(partitions) => (3, added(&call, DATA, partitions, false)),
            Request::AddOffsets => {
                let request = AddOffsetsToTxnRequest {
                    transactional_id: transactional_id.clone(),
                    producer_id,
                    producer_epoch,
                    group_id: transactional_id,
                    ..AddOffsetsToTxnRequest::default()
                };
                let partition = coordinator_of(call.program) as i32;
                (4, transactions::Request::AddOffsets { request, partition })
            }
            Request::End(committed) => {
                let request = EndTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed: *committed,
                    ..EndTxnRequest::default()
                };
                (end_version, transactions::Request::EndTxn(request))
            }
            other => self.broken(&format!("{other:?} is nothing for a transaction's coordinator")),
        };
        self.call_coordinator(coordinator_of(call.program), version, request, Waiting::Call(call));
    }

    /// A partition's leader asks whether a transaction is open; in the second protocol it adds the partition.
    pub fn verify(&mut self, verification: Verification) {
        let call = &verification.call;
        let name = self.partitions[verification.partition].name.clone();
        let request = added(call, name.topic.as_str(), &[name.partition], !call.bumps_epochs);
        let coordinator = coordinator_of(call.program);
        if self.flaw == Some(Flaw::AddsWhileCompleting) && call.bumps_epochs {
            let known = self.transactions[coordinator].shard.transaction(&name_of(call.program));
            if known.is_some_and(|known| known.status.is_prepared()) {
                return self.push(1, Event::Verified(verification, ErrorCode::None));
            }
        }
        self.call_coordinator(coordinator, 5, request, Waiting::Verification(verification));
    }

    fn call_coordinator(
        &mut self,
        coordinator: usize,
        version: i16,
        request: transactions::Request,
        waiting: Waiting,
    ) {
        self.next_token += 1;
        let token = Token(self.next_token);
        self.transactions[coordinator].waiting.insert(token, waiting);
        let client_request = ClientRequest { token, client: Client::default(), version, request };
        self.decide(coordinator, |shard, around| shard.handle(around, client_request));
    }

    fn decide(&mut self, coordinator: usize, act: impl FnOnce(&mut Shard, StepContext<'_>) -> Effects) {
        let next_id = &mut self.next_producer_id;
        let is_empty = self.random.one_in(10);
        let around = StepContext {
            now: klamm_coordinator::Now { wall_ms: 1_700_000_000_000 + self.now, timer_ms: self.now },
            image: &self.image,
            settings: &self.settings,
            coordinator_epoch: self.partitions[state_partition(coordinator)].epoch.0,
            producer_ids: &mut || {
                *next_id += 1;
                (!is_empty).then_some(ProducerId(*next_id))
            },
        };
        let effects = act(&mut self.transactions[coordinator].shard, around);
        self.settle(coordinator, effects);
    }

    fn settle(&mut self, coordinator: usize, effects: Effects) {
        let partition = state_partition(coordinator);
        if !effects.records.is_empty() && self.fails("failed appends", 100) {
            // Too few replicas: what the shard knows is ahead of its log.
            return self.take_office(partition);
        }
        for batch in transactions::batches_of(&effects.records, self.now, 1 << 20).unwrap() {
            let at = &mut self.partitions[partition];
            at.log.append_as_leader(&batch, at.epoch, AppendOrigin::Coordinator, self.now).unwrap();
            self.replicate(partition);
        }
        for (token, response) in effects.responses {
            let Some(waiting) = self.transactions[coordinator].waiting.remove(&token) else { continue };
            let then = match waiting {
                Waiting::Call(call) => {
                    let reply = self.reply(&call, &response);
                    Then::Respond { process: call.process, step: call.step, reply }
                }
                Waiting::Verification(verification) => Then::Verified(verification, code_of(&response)),
            };
            self.once_committed(partition, then);
        }
        for marker in effects.markers {
            self.transactions[coordinator].markers.insert(marker.transactional_id.clone(), marker.id);
            self.once_committed(partition, Then::Mark(marker));
        }
        for requested in effects.deferred {
            self.decide(coordinator, |shard, around| shard.handle(around, requested));
        }
    }

    fn reply(&self, call: &Call, response: &Response) -> Reply {
        let rejected = |code: i16| Reply::Rejected(ErrorCode::from_wire(code));
        match response {
            Response::InitProducerId(response) if response.error_code == 0 => {
                Reply::Producer((response.producer_id, response.producer_epoch))
            }
            Response::InitProducerId(response) => rejected(response.error_code),
            Response::EndTxn(response) if response.error_code != 0 => rejected(response.error_code),
            Response::EndTxn(response) if call.bumps_epochs => {
                let next = (response.producer_id, response.producer_epoch);
                let tells_old =
                    self.flaw == Some(Flaw::TellsOldEpoch) && matches!(call.request, Request::End(false));
                let is_empty = tells_old
                    && self.transactions[coordinator_of(call.program)]
                        .shard
                        .transaction(&name_of(call.program))
                        .is_some_and(|known| !known.status.is_prepared());
                Reply::Producer(if is_empty { call.producer } else { next })
            }
            response => match code_of(response) {
                ErrorCode::None => Reply::Done,
                code => Reply::Rejected(code),
            },
        }
    }

    /// What became of a marker.
    pub fn marked(&mut self, mut marked: MarkerResponse, to: (usize, u64)) {
        let coordinator = &self.transactions[to.0];
        if coordinator.life != to.1 {
            return;
        }
        if self.flaw == Some(Flaw::MixesMarkers)
            && let Some(last) = coordinator.markers.get(&marked.transactional_id)
        {
            marked.id = *last;
        }
        let is_over = marked.results.iter().any(|(_, result)| *result == MarkerResult::Obsolete);
        if self.flaw == Some(Flaw::RejectsRepeats) && is_over {
            return;
        }
        self.decide(to.0, |shard, around| shard.on_marker_responses(around, &[marked]));
    }

    pub fn send_markers(&mut self, partition: usize, marker: &Marker) {
        let coordinator = partition - state_partition(0);
        let from = (coordinator, self.transactions[coordinator].life);
        for partition in marker.partitions.clone() {
            // Of the first protocol nothing tells a late marker from that of the next transaction.
            if marker.transaction_version == 2 && !self.is_calm && self.random.one_in(30) {
                let after = self.random.below(3_000) as i64;
                let marker = marker.clone();
                let partition = partition.clone();
                self.push(after, Event::Marker { marker, partition, from });
            }
            if self.loses() {
                self.report(from, marker, partition, MarkerResult::Retry, 300);
            } else {
                let after = self.delay();
                self.push(after, Event::Marker { marker: marker.clone(), partition, from });
            }
        }
    }

    pub fn report(
        &mut self,
        to: (usize, u64),
        marker: &Marker,
        partition: (Str, i32),
        result: MarkerResult,
        after: i64,
    ) {
        let marked = MarkerResponse {
            id: marker.id,
            transactional_id: marker.transactional_id.clone(),
            results: vec![(partition, result)],
        };
        self.push(after, Event::MarkerResponse { marked, to });
    }

    pub fn tick(&mut self) {
        for coordinator in 0..self.transactions.len() {
            while self.transactions[coordinator].shard.next_deadline_ms().is_some_and(|at| at <= self.now) {
                self.decide(coordinator, |shard, around| shard.tick(around).unwrap_or_default());
            }
        }
        self.push(50, Event::Tick);
    }

    /// The leader of a partition loads the coordinator that lives there.
    pub fn take_office(&mut self, partition: usize) {
        let bytes = self.partitions[partition].bytes(Offset(0));
        if partition >= state_partition(0) {
            let coordinator = partition - state_partition(0);
            let mut shard = Shard::new();
            transactions::replay(&mut shard, &bytes, Offset(0)).unwrap();
            let before = std::mem::take(&mut self.transactions[coordinator]);
            self.transactions[coordinator] =
                Transactions { shard, life: before.life + 1, ..Transactions::default() };
            for waiting in before.waiting.into_values() {
                match waiting {
                    Waiting::Call(call) => self.respond(&call, Reply::Rejected(ErrorCode::NotCoordinator)),
                    Waiting::Verification(verification) => {
                        self.push(1, Event::Verified(verification, ErrorCode::NotCoordinator));
                    }
                }
            }
            self.decide(coordinator, Shard::loaded);
        } else if partition >= offsets_partition(0) {
            let mut shard = klamm_coordinator::Shard::new();
            klamm_coordinator::replay(&mut shard, &bytes, Offset(0)).unwrap();
            self.groups[partition - offsets_partition(0)].shard = shard;
        }
    }
}

fn added(call: &Call, topic: &str, partitions: &[i32], verify_only: bool) -> transactions::Request {
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: name_of(call.program),
        producer_id: call.producer.0,
        producer_epoch: call.producer.1,
        verify_only,
        topics: vec![AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: partitions.to_vec(),
            ..AddPartitionsToTxnTopic::default()
        }],
        ..AddPartitionsToTxnTransaction::default()
    };
    transactions::Request::AddPartitions { transaction, unauthorized: Vec::new() }
}

fn code_of(response: &Response) -> ErrorCode {
    ErrorCode::from_wire(match response {
        Response::AddPartitions(result) => {
            let results = result.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
            results.map(|result| result.partition_error_code).find(|code| *code != 0).unwrap_or(0)
        }
        Response::AddOffsets(response) => response.error_code,
        Response::EndTxn(response) => response.error_code,
        _ => 0,
    })
}

/// The topic of groups' offsets, by the name that markers have.
pub fn is_offsets(topic: &str) -> bool {
    topic == OFFSETS
}
