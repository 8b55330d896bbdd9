//! Builds the lists of each page from the model, independently of the screen size. Columns and lists are ranked, so
//! that the less important ones can be dropped.

use std::borrow::Cow;

use klamm_client::PartitionMetadata;
use klamm_types::BrokerId;

use super::cells::Cell;
use super::model::{Broker, Model, is_under_replicated, lag_in, missing};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Page {
    Overview,
    Topic(String),
    Group(String),
    Broker(BrokerId),
    UnderReplicated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Brokers,
    Topics,
    Groups,
    UnderReplicated,
    Disks,
    Partitions,
    Members,
    GroupPartitions,
    /// Only for brokers that serve metrics.
    Requests,
    Clients,
}

/// Numeric columns have a fixed width, so that the layout does not shift when values change.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    pub heading: &'static str,
    /// `None` for name columns, which share the remaining width.
    pub width: Option<u16>,
    /// If space is short, the highest ranks are dropped first.
    pub rank: u8,
}

#[derive(Debug)]
pub struct List<'a> {
    pub kind: Kind,
    pub columns: &'static [Column],
    pub rows: Vec<Row<'a>>,
}

#[derive(Debug)]
pub struct Row<'a> {
    pub cells: Vec<Cell<'a>>,
    /// The page that Enter opens.
    pub opens: Option<Page>,
    pub is_problem: bool,
}

const fn name(heading: &'static str) -> Column {
    Column { heading, width: None, rank: 0 }
}

const fn figure(heading: &'static str, width: u16, rank: u8) -> Column {
    Column { heading, width: Some(width), rank }
}

const BROKERS: &[Column] = &[
    figure("BROKER", 6, 0),
    name("ADDRESS"),
    figure("LEADS", 5, 3),
    figure("UNSYNCED", 8, 0),
    figure("RECORDS/S", 9, 0),
    figure("BYTES/S", 7, 1),
    figure("SIZE", 7, 4),
    figure("FREE", 4, 2),
];
const TOPICS: &[Column] = &[
    name("TOPIC"),
    figure("PARTITIONS", 10, 4),
    figure("UNSYNCED", 8, 1),
    figure("RECORDS/S", 9, 0),
    figure("BYTES/S", 7, 2),
    figure("SIZE", 7, 3),
    // Only if a topic is tiered.
    figure("REMOTE", 7, 3),
    figure("TO UPLOAD", 9, 3),
];
const TIER_COLUMNS: usize = 2;
const GROUPS: &[Column] = &[
    name("GROUP"),
    figure("STATE", 11, 3),
    figure("PARTITIONS", 10, 4),
    figure("RECORDS/S", 9, 1),
    figure("LAG", 7, 0),
    figure("BEHIND", 6, 2),
];
const UNDER_REPLICATED: &[Column] = &[
    name("NOT IN SYNC"),
    figure("PARTITION", 9, 0),
    figure("LEADER", 6, 1),
    name("REPLICAS"),
    name("MISSING"),
];
const DISKS: &[Column] = &[
    figure("BROKER", 6, 0),
    name("DISK"),
    figure("REPLICAS", 8, 3),
    figure("SIZE", 7, 2),
    figure("FREE", 7, 0),
    figure("TOTAL", 7, 1),
];
const PARTITIONS: &[Column] = &[
    figure("PARTITION", 9, 0),
    figure("LEADER", 6, 0),
    name("REPLICAS"),
    name("MISSING"),
    figure("FIRST", 11, 4),
    figure("END", 11, 1),
    figure("RECORDS/S", 9, 0),
    figure("BYTES/S", 7, 2),
    figure("SIZE", 7, 3),
];
const MEMBERS: &[Column] =
    &[name("CLIENT"), name("HOST"), figure("PARTITIONS", 10, 0), figure("LAG", 7, 0), name("MEMBER")];
const GROUP_PARTITIONS: &[Column] = &[
    name("TOPIC"),
    figure("PARTITION", 9, 0),
    figure("COMMITTED", 11, 2),
    figure("END", 11, 3),
    figure("RECORDS/S", 9, 1),
    figure("LAG", 7, 0),
    figure("BEHIND", 6, 0),
];
const REQUESTS: &[Column] =
    &[name("REQUEST"), figure("REQUESTS/S", 10, 0), figure("MEAN", 7, 1), figure("99% IN", 7, 0)];
const CLIENTS: &[Column] = &[name("CLIENT"), name("VERSION"), figure("CONNECTIONS", 11, 0)];

impl Kind {
    /// The default sort column.
    pub fn order(self) -> usize {
        match self {
            Self::Topics => 3,
            Self::Groups => 4,
            Self::Requests => 3,
            Self::Clients => 2,
            _ => 0,
        }
    }

    fn columns(self) -> &'static [Column] {
        match self {
            Self::Brokers => BROKERS,
            Self::Topics => TOPICS,
            Self::Groups => GROUPS,
            Self::UnderReplicated => UNDER_REPLICATED,
            Self::Disks => DISKS,
            Self::Partitions => PARTITIONS,
            Self::Members => MEMBERS,
            Self::GroupPartitions => GROUP_PARTITIONS,
            Self::Requests => REQUESTS,
            Self::Clients => CLIENTS,
        }
    }

    fn list<'a>(self, rows: impl Iterator<Item = Row<'a>>) -> List<'a> {
        List { kind: self, columns: self.columns(), rows: rows.collect() }
    }
}

impl<'a> Row<'a> {
    fn new(cells: impl IntoIterator<Item = Cell<'a>>) -> Self {
        Self { cells: cells.into_iter().collect(), opens: None, is_problem: false }
    }

    fn opens(self, page: Page) -> Self {
        Self { opens: Some(page), ..self }
    }
}

impl List<'_> {
    /// Identifies a row within its list, independently of its changing values.
    pub fn key(&self, row: &Row<'_>) -> String {
        let cells = match self.kind {
            Kind::UnderReplicated | Kind::GroupPartitions | Kind::Disks | Kind::Clients => 0..2,
            Kind::Members => row.cells.len().saturating_sub(1)..row.cells.len(),
            _ => 0..1,
        };
        let cells: Vec<String> = row.cells[cells].iter().map(ToString::to_string).collect();
        cells.join("\n")
    }
}

impl Model {
    /// The lists of a page, most important first. The overview has more on a large screen.
    pub fn lists(&self, page: &Page, is_large_screen: bool) -> Vec<List<'_>> {
        match page {
            Page::Overview => {
                let mut lists = vec![self.broker_list(), self.topic_list(), self.group_list()];
                if is_large_screen {
                    lists.extend([self.under_replicated_list(), self.disk_list(None)]);
                    lists.extend(self.recent_lists(None));
                }
                lists
            }
            Page::Topic(name) => vec![self.partition_list(name)],
            Page::Group(name) => vec![self.member_list(name), self.group_partition_list(name)],
            Page::Broker(id) => {
                let mut lists = vec![self.disk_list(Some(*id))];
                lists.extend(self.recent_lists(Some(*id)));
                lists
            }
            Page::UnderReplicated => vec![self.under_replicated_list()],
        }
    }

    fn broker_list(&self) -> List<'_> {
        Kind::Brokers.list(self.brokers.iter().map(|(&id, broker)| {
            let row = Row::new([
                Cell::Id(id.0),
                address_or_state(broker).into(),
                Cell::Count(Some(broker.leads.partitions as f64)),
                Cell::Problems(broker.under_replicated),
                Cell::Rate(broker.leads.records),
                Cell::Bytes(broker.leads.bytes),
                Cell::Bytes(broker.size()),
                Cell::Share(broker.free()),
            ]);
            Row { is_problem: broker.state() != "up", ..row }.opens(Page::Broker(id))
        }))
    }

    fn topic_list(&self) -> List<'_> {
        let has_tier = self.topics.values().any(|topic| topic.sums.tier.is_some());
        let columns = &TOPICS[..TOPICS.len() - if has_tier { 0 } else { TIER_COLUMNS }];
        let list = Kind::Topics.list(self.topics.iter().map(|(name, topic)| {
            let sums = &topic.sums;
            let mut row = Row::new([
                name.as_str().into(),
                Cell::Count(Some(sums.partitions as f64)),
                Cell::Problems(sums.under_replicated),
                Cell::Rate(sums.records),
                Cell::Bytes(sums.bytes),
                Cell::Bytes(sums.size),
                Cell::Bytes(sums.tier.map(|it| it.remote_bytes as f64)),
                Cell::Bytes(sums.tier.map(|it| it.upload_lag_bytes as f64)),
            ]);
            row.cells.truncate(columns.len());
            let is_problem = sums.leaderless > 0 || sums.tier.is_some_and(|it| it.partitions_stopped > 0);
            Row { is_problem, ..row }.opens(Page::Topic(name.clone()))
        }));
        List { columns, ..list }
    }

    fn group_list(&self) -> List<'_> {
        Kind::Groups.list(self.groups.iter().map(|(name, group)| {
            let row = Row::new([
                name.as_str().into(),
                state(&group.state).into(),
                Cell::Count(group.updated_at.map(|_| group.partitions.len() as f64)),
                Cell::Rate(group.reads()),
                Cell::Count(group.lag()),
                Cell::Seconds(group.behind()),
            ]);
            row.opens(Page::Group(name.clone()))
        }))
    }

    fn under_replicated_list(&self) -> List<'_> {
        let partitions = self.topics.iter().flat_map(|(name, topic)| {
            topic.known.partitions.iter().filter(|one| is_under_replicated(one)).map(move |one| (name, one))
        });
        Kind::UnderReplicated.list(partitions.map(|(name, partition)| {
            let row = Row::new([
                name.as_str().into(),
                Cell::Id(partition.partition),
                leader(partition),
                ids(partition.replicas.iter().copied()),
                ids(missing(partition)),
            ]);
            Row { is_problem: partition.leader.is_none(), ..row }.opens(Page::Topic(name.clone()))
        }))
    }

    fn disk_list(&self, of: Option<BrokerId>) -> List<'_> {
        let brokers = self.brokers.iter().filter(|(id, _)| of.is_none_or(|of| of == **id));
        let dirs = brokers.flat_map(|(&id, broker)| broker.dirs.iter().map(move |dir| (id, dir)));
        Kind::Disks.list(dirs.map(|(id, dir)| {
            let row = Row::new([
                Cell::Id(id.0),
                match &dir.error {
                    Some(error) => format!("{}: {error}", dir.path).into(),
                    None => dir.path.as_str().into(),
                },
                Cell::Count(Some(dir.replicas as f64)),
                Cell::Bytes(Some(dir.size as f64)),
                Cell::Bytes(dir.free.map(|free| free as f64)),
                Cell::Bytes(dir.total.map(|total| total as f64)),
            ]);
            Row { is_problem: dir.error.is_some(), ..row }
        }))
    }

    /// Request latencies and clients, if any broker serves metrics.
    fn recent_lists(&self, of: Option<BrokerId>) -> Vec<List<'_>> {
        let recent = self.recent(of);
        if recent.page.clients.is_empty() {
            return Vec::new();
        }
        let requests = recent.page.requests.iter().map(|(api, times)| {
            Row::new([
                api.clone().into(),
                Cell::Rate(Some(times.count() / recent.seconds)),
                Cell::Seconds(times.mean()),
                Cell::Seconds(times.quantile(0.99)),
            ])
        });
        let clients = recent.page.clients.iter().map(|((software, version), count)| {
            let software = if software.is_empty() { "unnamed" } else { software };
            Row::new([software.to_owned().into(), version.clone().into(), Cell::Count(Some(*count))])
        });
        vec![Kind::Requests.list(requests), Kind::Clients.list(clients)]
    }

    fn partition_list(&self, topic: &str) -> List<'_> {
        let partitions = self.topics.get(topic).into_iter().flat_map(|topic| topic.partitions());
        Kind::Partitions.list(partitions.map(|(partition, figures)| {
            let row = Row::new([
                Cell::Id(partition.partition),
                leader(partition),
                ids(partition.replicas.iter().copied()),
                ids(missing(partition)),
                Cell::Offset(figures.start),
                Cell::Offset(figures.end.value()),
                Cell::Rate(figures.end.rate()),
                Cell::Bytes(figures.size.rate()),
                Cell::Bytes(figures.size.value().map(|size| size as f64)),
            ]);
            Row { is_problem: partition.leader.is_none(), ..row }
        }))
    }

    fn member_list(&self, group: &str) -> List<'_> {
        let group = self.groups.get(group);
        let members = group.into_iter().flat_map(|group| group.members.iter().map(move |one| (group, one)));
        Kind::Members.list(members.map(|(group, member)| {
            let has = |topic: &str, partition: &i32| {
                member.assignment.get(topic).is_some_and(|partitions| partitions.contains(partition))
            };
            let own = group.partitions.iter().filter(|(one, _)| has(one.topic.as_str(), &one.partition));
            let lag = lag_in(own.map(|(_, progress)| progress));
            let partitions: usize = member.assignment.values().map(Vec::len).sum();
            Row::new([
                member.client.as_str().into(),
                member.host.trim_start_matches('/').into(),
                Cell::Count(Some(partitions as f64)),
                Cell::Count(lag),
                member.member.as_str().into(),
            ])
        }))
    }

    fn group_partition_list(&self, group: &str) -> List<'_> {
        let partitions = self.groups.get(group).into_iter().flat_map(|group| &group.partitions);
        Kind::GroupPartitions.list(partitions.map(|(partition, progress)| {
            let topic = self.topics.get(partition.topic.as_str());
            let figures =
                topic.and_then(|topic| topic.figures.get(usize::try_from(partition.partition).ok()?));
            Row::new([
                partition.topic.to_string().into(),
                Cell::Id(partition.partition),
                Cell::Offset(progress.committed.value()),
                Cell::Offset(figures.and_then(|figures| figures.end.value())),
                Cell::Rate(progress.committed.rate()),
                Cell::Count(progress.lag.map(|lag| lag as f64)),
                Cell::Seconds(progress.behind),
            ])
            .opens(Page::Topic(partition.topic.to_string()))
        }))
    }
}

/// The broker's address, preceded by its state unless it is up.
fn address_or_state(broker: &Broker) -> Cow<'_, str> {
    match broker.state() {
        "up" => broker.address.as_str().into(),
        state => format!("{state} {}", broker.address).into(),
    }
}

/// Shortens a group state to fit its column.
fn state(state: &str) -> &str {
    match state {
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => "rebalancing",
        state => state,
    }
}

fn leader(partition: &PartitionMetadata) -> Cell<'static> {
    partition.leader.map_or_else(|| "none".into(), |leader| Cell::Id(leader.0))
}

fn ids(ids: impl Iterator<Item = BrokerId>) -> Cell<'static> {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "-".into() } else { ids.join(",").into() }
}
