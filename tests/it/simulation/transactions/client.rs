//! Programs that copy: each reads numbers from where its group stands, writes them to the partitions that they belong in,
//! and commits the next position, all in one transaction; or aborts it. Several processes may take themselves for the
//! same program. Meanwhile each reads what is committed in those partitions.

use std::collections::{BTreeMap, VecDeque};

use klamm_protocol::ErrorCode;
use klamm_test_support::simulation::count;
use klamm_types::Offset;

use super::flaw::Flaw;
use super::partition::Copied;
use super::world::{DATA_PARTITIONS, Event, PROGRAMS, World};
use crate::simulation::history::{End, Op, Step};

/// A producer's id and epoch.
pub type Producer = (i64, i16);

/// What a process asks for.
#[derive(Clone, Debug)]
pub enum Request {
    /// InitProducerId: of a new process, or of one that goes on from its last epoch.
    Init(Option<Producer>),
    /// OffsetFetch, of stable offsets.
    Position,
    /// AddPartitionsToTxn, in the first protocol.
    Add(Vec<i32>),
    /// AddOffsetsToTxn, in the first protocol.
    AddOffsets,
    /// Produce.
    Write { partition: i32, sequence: i32, values: Vec<Copied> },
    /// TxnOffsetCommit.
    Commit(i64),
    /// EndTxn.
    End(bool),
}

/// A request on its way.
#[derive(Clone, Debug)]
pub struct Call {
    pub process: usize,
    pub step: u64,
    pub program: usize,
    /// Each transaction has an epoch of its own.
    pub bumps_epochs: bool,
    pub producer: Producer,
    pub request: Request,
}

/// What comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Done,
    Producer(Producer),
    Position(i64),
    Rejected(ErrorCode),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Working,
    /// It is to abort, and then to begin anew from where its group stands.
    Aborting,
    /// It has nothing more to do.
    Done,
    /// It crashed, or was fenced.
    Dead,
}

pub struct Process {
    pub program: usize,
    pub phase: Phase,
    pub producer: Producer,
    pub bumps_epochs: bool,
    step: u64,
    current: Option<Request>,
    plan: VecDeque<Request>,
    position: i64,
    planned: i64,
    sequences: BTreeMap<i32, i32>,
    /// What it has done in its transaction.
    steps: Vec<Step>,
    /// Up to where it has read each partition.
    read: [Offset; DATA_PARTITIONS as usize],
    /// Counts what it has sent: patience is lost with the last one only.
    attempt: u64,
}

/// Which partitions a number belongs in: at least one.
pub fn belongs(program: usize, value: i64, partition: i32) -> bool {
    let mask = (value as u64 + 7 * program as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    mask & (1 << partition) != 0 || value % i64::from(DATA_PARTITIONS) == i64::from(partition)
}

impl Process {
    pub fn new(program: usize, bumps_epochs: bool) -> Self {
        Self {
            program,
            phase: Phase::Working,
            producer: (-1, -1),
            bumps_epochs,
            step: 0,
            current: None,
            plan: VecDeque::from([Request::Init(None), Request::Position]),
            position: 0,
            planned: 0,
            sequences: BTreeMap::new(),
            steps: Vec::new(),
            read: [Offset(0); DATA_PARTITIONS as usize],
            attempt: 0,
        }
    }
}

impl World {
    /// A process takes its next step.
    pub fn proceed(&mut self, number: usize) {
        let process = &mut self.processes[number];
        if matches!(process.phase, Phase::Dead | Phase::Done) {
            return;
        }
        if process.plan.is_empty() {
            if self.is_calm {
                self.processes[number].phase = Phase::Done;
                return;
            }
            self.plan(number);
        }
        let process = &mut self.processes[number];
        process.current = process.plan.pop_front();
        process.step += 1;
        if let Some(Request::Write { partition, values, .. }) = &process.current {
            let sent = |copy: &Copied| Step::Send { partition: *partition, value: copy.id, offset: None };
            process.steps.extend(values.iter().map(sent));
        }
        if !process.steps.is_empty() {
            self.poll(number);
        }
        self.send(number);
    }

    /// A process reads on in one partition.
    fn poll(&mut self, number: usize) {
        let partition = self.random.below(DATA_PARTITIONS as usize);
        let at = &self.partitions[partition];
        let end = match self.flaw {
            Some(Flaw::ReadsWhatIsOpen) => at.log.high_watermark(),
            _ => at.log.last_stable_offset(),
        };
        let process = &mut self.processes[number];
        let seen = at.seen(process.read[partition], end);
        let Some(last) = seen.last() else { return };
        process.read[partition] = Offset(last.offset + 1);
        let records = seen.iter().map(|seen| (seen.offset, seen.copy.id)).collect();
        process.steps.push(Step::Poll { partition: partition as i32, records });
    }

    /// Writes down how a process's transaction ended.
    fn note_end(&mut self, number: usize, end: End) {
        let steps = std::mem::take(&mut self.processes[number].steps);
        if !steps.is_empty() {
            self.history.push(Op::Transaction { process: number as u32, steps, end });
        }
    }

    /// What a transaction is to do.
    fn plan(&mut self, number: usize) {
        let count = 1 + self.random.below(4) as i64;
        let commits = !self.random.one_in(4);
        let splits = self.random.one_in(3);
        let is_empty = !commits && self.random.one_in(4);
        let process = &mut self.processes[number];
        if is_empty && process.bumps_epochs {
            process.plan.push_back(Request::End(false));
            return;
        }
        let values: Vec<i64> = (process.position..process.position + count).collect();
        process.planned = process.position + count;
        let offsets = process.position..process.planned;
        process.steps = vec![Step::Consume { partition: process.program as i32, offsets }];
        let mut writes = Vec::new();
        for partition in 0..DATA_PARTITIONS {
            let own = values.iter().filter(|value| belongs(process.program, **value, partition));
            let own: Vec<Copied> = own
                .map(|number| {
                    self.next_copy += 1;
                    Copied { number: *number, id: self.next_copy }
                })
                .collect();
            let sequence = process.sequences.entry(partition).or_default();
            for values in own.chunks(if splits { 1 } else { own.len().max(1) }) {
                let write = Request::Write { partition, sequence: *sequence, values: values.to_vec() };
                *sequence += values.len() as i32;
                writes.push(write);
            }
        }
        if !process.bumps_epochs {
            let partitions = writes.iter().filter_map(|write| match write {
                Request::Write { partition, .. } => Some(*partition),
                _ => None,
            });
            process.plan.push_back(Request::Add(partitions.collect()));
            process.plan.push_back(Request::AddOffsets);
        }
        process.plan.extend(writes);
        process.plan.extend([Request::Commit(process.planned), Request::End(commits)]);
    }

    fn send(&mut self, number: usize) {
        let process = &mut self.processes[number];
        let Some(request) = process.current.clone() else { return };
        process.attempt += 1;
        let attempt = process.attempt;
        let call = Call {
            process: number,
            step: process.step,
            program: process.program,
            bumps_epochs: process.bumps_epochs,
            producer: process.producer,
            request,
        };
        // In the first protocol, and before a producer has its epoch, nothing tells a late request from a new one: the
        // client waits until it cannot come any more.
        let may_be_late = match call.request {
            Request::Write { .. } => true,
            Request::Commit(_) | Request::End(_) => call.bumps_epochs,
            _ => false,
        };
        let patience = if may_be_late { 150 } else { 2_500 };
        self.push(patience, Event::Impatient { process: number, attempt });
        if may_be_late && self.fails("repeated requests", 25) {
            let after = self.random.below(3_000) as i64;
            self.push(after, Event::Request(call.clone()));
        }
        if !self.fails("lost requests", 30) {
            let after = self.delay();
            self.push(after, Event::Request(call));
        }
    }

    /// No answer came: the same again, or the transaction is given up.
    pub fn lose_patience(&mut self, number: usize, attempt: u64) {
        let process = &mut self.processes[number];
        if process.attempt != attempt || process.current.is_none() || process.phase == Phase::Dead {
            return;
        }
        let may_give_up = matches!(process.current, Some(Request::Write { .. } | Request::Commit(_)));
        if may_give_up && !self.is_calm && self.random.one_in(4) {
            let Some(request) = self.processes[number].current.take() else { return };
            return self.on_error(number, request, ErrorCode::RequestTimedOut);
        }
        self.send(number);
    }

    pub fn receive(&mut self, number: usize, step: u64, reply: Reply) {
        let process = &mut self.processes[number];
        if process.step != step || matches!(process.phase, Phase::Dead | Phase::Done) {
            return;
        }
        let Some(request) = process.current.take() else { return };
        match reply {
            Reply::Rejected(code) => self.on_error(number, request, code),
            reply => self.on_success(number, &request, reply),
        }
    }

    fn on_success(&mut self, number: usize, request: &Request, reply: Reply) {
        let process = &mut self.processes[number];
        match (request, reply) {
            (Request::Init(_), Reply::Producer(producer)) => {
                process.producer = producer;
                process.sequences.clear();
            }
            (Request::Position, Reply::Position(position)) => process.position = position,
            (Request::End(commits), reply) => {
                if let Reply::Producer(next) = reply {
                    process.producer = next;
                    process.sequences.clear();
                }
                if *commits {
                    process.position = process.planned;
                    let program = process.program;
                    let position = process.position;
                    self.acknowledged[program] = self.acknowledged[program].max(position);
                    count("commits");
                    self.note_end(number, End::Committed);
                } else {
                    count("aborts");
                    self.note_end(number, End::Aborted);
                }
                let process = &mut self.processes[number];
                if process.phase == Phase::Aborting {
                    process.phase = Phase::Working;
                    // Of the first protocol's batches nobody knows what became: a new epoch shuts them out.
                    if !process.bumps_epochs {
                        process.plan.push_back(Request::Init(Some(process.producer)));
                    }
                    process.plan.push_back(Request::Position);
                }
            }
            _ => {}
        }
        self.proceed(number);
    }

    fn on_error(&mut self, number: usize, request: Request, code: ErrorCode) {
        let process = &mut self.processes[number];
        let has_taken = self.takers[process.program] == Some(number);
        let is_first_protocol = !process.bumps_epochs;
        match (&request, code) {
            (
                _,
                ErrorCode::ConcurrentTransactions
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::UnstableOffsetCommit,
            ) => {
                process.current = Some(request);
                process.attempt += 1;
                let attempt = process.attempt;
                let after = 5 + self.random.below(30) as i64;
                self.push(after, Event::Impatient { process: number, attempt });
            }
            // Nothing had begun.
            (Request::End(false), ErrorCode::InvalidTxnState) if is_first_protocol => {
                self.on_success(number, &Request::End(false), Reply::Done);
            }
            (
                Request::Write { .. } | Request::Commit(_),
                ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch,
            ) if has_taken && !self.has_time_limits => {
                self.broken(&format!("{request:?} of the only producer is fenced: {code:?}"));
            }
            (Request::Write { .. } | Request::Commit(_), _) => {
                process.phase = Phase::Aborting;
                process.plan = VecDeque::from([Request::End(false)]);
                count("abandoned transactions");
                self.proceed(number);
            }
            (_, code) => {
                process.current = Some(request.clone());
                // A producer is fenced by another one, or because it took too long; never by itself.
                if has_taken && !self.has_time_limits {
                    self.broken(&format!("{request:?} of the only producer is refused: {code:?}"));
                }
                count("fenced producers");
                self.kill(number);
            }
        }
    }

    /// A process is gone; its program is started again unless a later process runs.
    pub fn kill(&mut self, number: usize) {
        let process = &mut self.processes[number];
        process.phase = Phase::Dead;
        let may_be_committed = matches!(process.current, Some(Request::End(true)));
        self.note_end(number, if may_be_committed { End::Unknown } else { End::Aborted });
        let program = self.processes[number].program;
        if !self.processes[number + 1..].iter().any(|later| later.program == program) {
            self.start(program);
        }
    }

    /// Everybody has had time to finish: whoever comes now finds what a dead one left open, and ends it.
    pub fn sweep(&mut self) {
        for program in 0..PROGRAMS {
            self.processes.push(Process::new(program, false));
            let process = self.processes.len() - 1;
            self.push(6_000, Event::Start { process });
        }
    }

    pub fn start(&mut self, program: usize) {
        let bumps_epochs = self.transaction_version == 2 && !self.random.one_in(5);
        self.processes.push(Process::new(program, bumps_epochs));
        let process = self.processes.len() - 1;
        let after = 1 + self.random.below(300) as i64;
        self.push(after, Event::Start { process });
    }
}
