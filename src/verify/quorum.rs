//! Checks the files that only the metadata log has: `quorum-state` and metadata snapshots.

use std::io;
use std::path::Path;

use klamm_log_reader::State;
use klamm_record::{BatchRef, ControlKey, ControlType, DecompressionLimits, Scratch, check_records};
use klamm_storage::disk::{Access, Disk};
use klamm_storage::gaps::has_time_entries;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{SCAN_WINDOW, ScanError, Scanner};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset};
use serde_json::Value;

use crate::context::Context;
use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::info::{KnownMetadata, KnownQuorum, read_bounded};

pub(super) const STATE_FILE: &str = "quorum-state";

/// Checks `quorum-state`, and returns the number of files checked.
pub(super) fn check_state(
    context: &Context,
    node_id: Option<i32>,
    known: Option<&KnownMetadata>,
    findings: &mut Findings,
) -> io::Result<u64> {
    const VOTE_IS_LOST: &str = "this node's vote is lost, and a node must not vote twice: remove it from the quorum, \
    empty this folder and add it again";
    const NEEDS_NO_VOTE: &str = "the next start rewrites it, because this node is the only voter or no voter";
    let path = context.dir.join(STATE_FILE);
    let needs_none = known.is_some_and(|known| known.needs_no_vote(node_id));
    let Some(bytes) = read_bounded(&*context.disk, &path)? else {
        let was_started = context.segments.iter().any(|segment| segment.bytes > 0);
        if was_started && context.state != State::Copy {
            let remedy = if needs_none { Remedy::FixedAtStartup } else { Remedy::Manual(VOTE_IS_LOST) };
            let severity = if needs_none { Severity::Note } else { Severity::Damage };
            findings.push(Finding::damage(path, "it is missing", remedy).with_severity(severity));
        }
        return Ok(0);
    };
    let latest = context.epochs.as_ref().and_then(|epochs| epochs.last()).map(|(epoch, _)| *epoch);
    let unknown = KnownQuorum::default();
    let quorum = known.map_or(&unknown, |known| &known.quorum);
    if let Err(what) = state_error(&bytes, latest, quorum) {
        let remedy =
            if needs_none { Remedy::RenameToKept(NEEDS_NO_VOTE) } else { Remedy::Manual(VOTE_IS_LOST) };
        findings.push(Finding::damage(path, what, remedy).with_severity(context.severity_of_files()));
    }
    Ok(1)
}

#[derive(Debug)]
pub(super) struct MetadataSnapshots {
    /// No other voter makes it truncate its log, or sends it a snapshot.
    is_standalone: bool,
    /// The end offsets of the intact snapshots.
    sound: Vec<Offset>,
    damaged: Vec<(Offset, Finding)>,
}

impl MetadataSnapshots {
    pub(super) fn new(known: Option<&KnownMetadata>) -> Self {
        let is_standalone = known.is_some_and(KnownMetadata::is_standalone);
        Self { is_standalone, sound: Vec::new(), damaged: Vec::new() }
    }

    /// No checkpoint has the end of the metadata log, but its other files show how far it had come.
    pub(super) fn check_end(&self, context: &Context, end: Offset, findings: &mut Findings) {
        let is_clean = context.state == State::Clean;
        let is_settled = is_clean || (context.state == State::Unclean && self.is_standalone);
        let Some(last) = context.segments.last().filter(|_| is_settled) else { return };
        let has = |is_meant: fn(&Remedy) -> bool| findings.list().iter().any(|it| is_meant(&it.remedy));
        // A damaged last batch explains the snapshot of the shutdown, and has a finding of its own.
        let is_torn = is_clean && has(|it| matches!(it, Remedy::Truncate | Remedy::SetBaseOffset(_)));
        let snapshots = context.snapshots.iter().rev().skip(usize::from(is_torn)).chain(&self.sound);
        // A leader begins its epoch with a record, which a crash may have lost.
        let epoch =
            context.epochs.iter().flatten().last().map(|(_, start)| *start + i64::from(is_clean && !is_torn));
        let epoch =
            epoch.filter(|_| !has(|it| matches!(it, Remedy::RebuildEpochs | Remedy::SetLeaderEpoch(_))));
        let indexed = (last.base < end && has_time_entries(&context.source, end)).then(|| end.next());
        if let Some(reached) = snapshots.copied().chain(epoch).chain(indexed).max().filter(|it| *it > end) {
            let what = format!(
                "the metadata log ends at offset {end}, but it had reached offset {reached}: this file was truncated, or the \
                 next segment is missing"
            );
            let path = context.path(last.base, Suffix::Log);
            findings.push(Finding::damage(path, what, Remedy::LostMetadataEnd).at(last.bytes).of(end));
        }
    }

    pub(super) fn check(&mut self, disk: &dyn Disk, path: &Path, end: Offset, epoch: i32) -> io::Result<()> {
        match snapshot_error(disk, path, epoch)? {
            Some(finding) => self.damaged.push((end, finding)),
            None => self.sound.push(end),
        }
        Ok(())
    }

    /// Chooses remedies once the log's range is known: whether other files cover a corrupt snapshot, or a corrupt range
    /// of the log.
    pub(super) fn conclude(self, first_base: Option<Offset>, log_end: Offset, findings: &mut Findings) {
        const LATER: &str = "a later snapshot has all of it";
        const LOG: &str = "the log, with an earlier snapshot if there is one, has the same records";
        const ALONE: &str = "no other file has the metadata before its offset";
        let Self { sound, damaged, .. } = self;
        let begins_at = |offset: Offset| first_base.is_some_and(|first| first <= offset && offset <= log_end);
        let is_replaced = begins_at(Offset::ZERO) || sound.iter().any(|end| begins_at(*end));
        for (end, mut finding) in damaged {
            finding.remedy = if sound.iter().any(|sound| *sound > end) {
                Remedy::RenameToKept(LATER)
            } else if is_replaced && end <= log_end && log_end > Offset::ZERO {
                Remedy::RenameToKept(LOG)
            } else {
                Remedy::Manual(ALONE)
            };
            findings.push(finding);
        }
        for finding in findings.list_mut() {
            if let Remedy::RemoveRange { first, last, .. } = finding.remedy
                && !sound.iter().any(|end| *end > last)
            {
                finding.remedy = Remedy::LostMetadata { first, last };
            }
        }
    }
}

/// Checks `bootstrap.checkpoint` of a log directory.
pub(super) fn check_bootstrap(disk: &dyn Disk, path: &Path, findings: &mut Findings) -> io::Result<()> {
    const NEVER_STARTED: &str = "this node never started: format the directory again";
    const STARTED: &str = "it was read at the first start only";
    let Some(mut finding) = snapshot_error(disk, path, 0)? else { return Ok(()) };
    let dir = path.with_file_name(format!("{METADATA_TOPIC}-0"));
    let mut has_begun = false;
    if disk.stat(&dir)?.is_some() {
        for entry in disk.list(&dir)?.iter().filter(|entry| entry.name.ends_with(".log")) {
            has_begun |= disk.stat(&dir.join(&entry.name))?.is_some_and(|stat| stat.len > 0);
        }
    }
    finding.remedy = if has_begun { Remedy::RenameToKept(STARTED) } else { Remedy::Manual(NEVER_STARTED) };
    findings.push(finding);
    Ok(())
}

/// `latest` is the log's last epoch, and `quorum` comes from its control records.
fn state_error(bytes: &[u8], latest: Option<LeaderEpoch>, quorum: &KnownQuorum) -> Result<(), String> {
    let json: Value = serde_json::from_slice(bytes).map_err(|error| format!("not JSON: {error}"))?;
    let integer =
        |name: &str| json.get(name).and_then(Value::as_i64).ok_or_else(|| format!("{name} is missing"));
    let state = QuorumState {
        leader: integer("leaderId")?,
        epoch: integer("leaderEpoch")?,
        voted: integer("votedId")?,
    };
    let QuorumState { leader, epoch, voted } = state;
    let version = integer("data_version")?;
    let keys: &[&str] = match version {
        0 => &[
            "clusterId",
            "leaderId",
            "leaderEpoch",
            "votedId",
            "appliedOffset",
            "currentVoters",
            "data_version",
        ],
        1 => &["leaderId", "leaderEpoch", "votedId", "votedDirectoryId", "data_version"],
        other => return Err(format!("unknown data_version {other}; klamm supports 0 and 1")),
    };
    let written = json.as_object().map(|object| object.keys().map(String::as_str).collect::<Vec<_>>());
    let rendered = serde_json::to_vec(&json).unwrap_or_default();
    if written.as_deref() != Some(keys) || rendered != bytes {
        return Err("its format is not what a broker writes".to_owned());
    }
    if latest.is_some_and(|latest| epoch < i64::from(latest.0)) {
        return Err(format!("its epoch is {epoch}, the log has batches of a newer one"));
    }
    if let Some(voters) = json.get("currentVoters") {
        let ids: Vec<i64> = voters
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|voter| voter.get("voterId")?.as_i64())
            .collect();
        if !ids.contains(&leader) && leader >= 0 {
            return Err(format!("its leader {leader} is not a voter"));
        }
        if !ids.contains(&voted) && voted >= 0 {
            return Err(format!("its vote is for {voted}, which is not a voter"));
        }
    }
    state.check_with_log(quorum, latest)?;
    if let Some(directory) = json.get("votedDirectoryId").and_then(Value::as_str) {
        let is_zero = directory == klamm_types::Uuid::ZERO.to_string();
        if directory.parse::<klamm_types::Uuid>().is_err() || (voted < 0) != is_zero {
            return Err(format!("it has a vote for {voted} in directory {directory}"));
        }
    }
    if leader < -1
        || epoch < 0
        || voted < -1
        || (leader == -1 && voted == -1 && epoch > 0 && latest.is_none())
    {
        return Err(format!("it has leader {leader}, epoch {epoch}, vote {voted}"));
    }
    Ok(())
}

/// The content of `quorum-state`; -1 means no node.
struct QuorumState {
    leader: i64,
    epoch: i64,
    voted: i64,
}

impl QuorumState {
    /// Compares the leader, epoch and vote with the log. A node may know a leader before it has any of its batches, and
    /// may have forgotten a leader. But an epoch in the log has exactly one leader, and only voters vote or are
    /// elected.
    fn check_with_log(&self, quorum: &KnownQuorum, latest: Option<LeaderEpoch>) -> Result<(), String> {
        let Self { leader, epoch, voted } = *self;
        if let Some((begun, due)) = quorum.leader
            && i64::from(begun.0) == epoch
            && leader >= 0
            && leader != i64::from(due)
        {
            return Err(format!("its leader is {leader}; in the log, {due} is the leader of epoch {epoch}"));
        }
        let is_of_log = latest.is_some_and(|latest| i64::from(latest.0) == epoch);
        for (id, role) in [(leader, "leader"), (voted, "vote")] {
            let is_voter = quorum.ever.iter().any(|voter| i64::from(*voter) == id);
            if id >= 0 && is_of_log && !is_voter && !quorum.ever.is_empty() {
                return Err(format!("its {role} is {id}, which was never a voter"));
            }
        }
        Ok(())
    }
}

/// Checks a metadata snapshot or `bootstrap.checkpoint`: contiguous batches from offset 0, all in the snapshot's epoch,
/// from header to footer.
fn snapshot_error(disk: &dyn Disk, path: &Path, epoch: i32) -> io::Result<Option<Finding>> {
    let file = match disk.open(path, Access::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let end = file.len()?;
    let mut scanner = Scanner::reading(&*file, 0, end, SCAN_WINDOW);
    let mut check =
        SnapshotCheck { epoch: LeaderEpoch(epoch), next: Offset::ZERO, last: None, scratch: Scratch::new() };
    match check.all(&mut scanner) {
        Ok(()) => {}
        Err(ScanError::Io(error)) => return Err(error),
        // A snapshot is renamed into place when complete, so a crash cannot tear it.
        Err(ScanError::Broken { position, why, .. }) => {
            return Ok(Some(Finding::damage(path, why, Remedy::Nothing).at(position).of(check.next)));
        }
    }
    let is_whole = check.last == Some(ControlType::SnapshotFooter);
    let what = "it does not end with a footer";
    Ok((!is_whole).then(|| Finding::damage(path, what, Remedy::Nothing).at(end)))
}

struct SnapshotCheck {
    epoch: LeaderEpoch,
    next: Offset,
    /// The type of the last batch's first record, if it is a control batch.
    last: Option<ControlType>,
    scratch: Scratch,
}

impl SnapshotCheck {
    fn all(&mut self, scanner: &mut Scanner<'_>) -> Result<(), ScanError> {
        while let Some(batch) = scanner.next()? {
            scanner.check_crc(&batch)?;
            self.check(scanner.bytes(&batch)?).map_err(|why| ScanError::invalid(batch.position, why))?;
        }
        Ok(())
    }

    fn check(&mut self, bytes: &[u8]) -> Result<(), String> {
        let batch = BatchRef::first(bytes).map_err(|error| error.to_string())?;
        check_records(&batch, &DecompressionLimits::default(), &mut self.scratch)
            .map_err(|problem| problem.to_string())?;
        let header = &batch.header;
        if header.base_offset != self.next {
            return Err(format!("its base offset is {}, expected {}", header.base_offset, self.next));
        }
        if header.leader_epoch != self.epoch {
            return Err(format!("its epoch is {}, the snapshot's is {}", header.leader_epoch, self.epoch));
        }
        let kind = self.control_type(&batch);
        if self.next == Offset::ZERO && kind != Some(ControlType::SnapshotHeader) {
            return Err("it does not begin with its header".to_owned());
        }
        self.next = header.next_offset();
        self.last = kind;
        Ok(())
    }

    fn control_type(&mut self, batch: &BatchRef<'_>) -> Option<ControlType> {
        if !batch.header.is_control() {
            return None;
        }
        let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch).ok()?;
        Some(ControlKey::parse(records.next()?.ok()?.key?)?.kind)
    }
}
