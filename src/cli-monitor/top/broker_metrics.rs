//! Parses a klamm broker's Prometheus metrics for its connected clients and request latencies.

use std::collections::BTreeMap;

/// Connection counts by client software name and version.
type Clients = BTreeMap<(String, String), f64>;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct BrokerMetrics {
    pub clients: Clients,
    /// By API.
    pub requests: BTreeMap<String, RequestLatencies>,
}

/// A latency histogram.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RequestLatencies {
    /// Pairs of upper bound in seconds and cumulative count. The last bound is infinite.
    buckets: Vec<(f64, f64)>,
    /// Total seconds.
    sum: f64,
}

impl BrokerMetrics {
    /// Parses Prometheus' text format, ignoring all other metrics.
    pub fn read(text: &str) -> Self {
        let mut page = Self::default();
        for line in text.lines().filter(|line| line.starts_with("klamm_")) {
            let Some((name, labels, value)) = sample(line) else { continue };
            let label = |requested: &str| {
                labels
                    .iter()
                    .find(|(name, _)| *name == requested)
                    .map(|(_, value)| value.clone())
                    .unwrap_or_default()
            };
            match name {
                "klamm_connections" => {
                    *page.clients.entry((label("software"), label("version"))).or_default() += value;
                }
                "klamm_request_seconds_bucket" => {
                    if let Ok(bound) = label("le").parse() {
                        page.requests.entry(label("api")).or_default().buckets.push((bound, value));
                    }
                }
                "klamm_request_seconds_sum" => page.requests.entry(label("api")).or_default().sum = value,
                _ => {}
            }
        }
        page
    }

    /// Adds another broker's metrics.
    pub fn add(&mut self, other: &Self) {
        for (client, count) in &other.clients {
            *self.clients.entry(client.clone()).or_default() += count;
        }
        for (api, times) in &other.requests {
            let sum = self.requests.entry(api.clone()).or_default();
            sum.sum += times.sum;
            if sum.buckets.is_empty() {
                sum.buckets.clone_from(&times.buckets);
                continue;
            }
            for ((_, count), (_, more)) in sum.buckets.iter_mut().zip(&times.buckets) {
                *count += more;
            }
        }
    }

    /// The difference from `before`. After a broker restart the counters start from zero.
    #[must_use]
    pub fn since(&self, before: &Self) -> Self {
        let mut requests = self.requests.clone();
        for (api, times) in &mut requests {
            let Some(before) = before.requests.get(api).filter(|before| before.count() <= times.count())
            else {
                continue;
            };
            times.sum -= before.sum;
            for ((_, count), (_, less)) in times.buckets.iter_mut().zip(&before.buckets) {
                *count -= less;
            }
        }
        requests.retain(|_, times| times.count() > 0.0);
        Self { clients: self.clients.clone(), requests }
    }
}

impl RequestLatencies {
    pub fn count(&self) -> f64 {
        self.buckets.last().map_or(0.0, |(_, count)| *count)
    }

    /// In seconds.
    pub fn mean(&self) -> Option<f64> {
        (self.count() > 0.0).then(|| self.sum / self.count())
    }

    /// The upper bound in seconds of the quantile's bucket, or the last finite bound.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let rank = self.count() * share;
        let mut bounds = self.buckets.iter().filter(|(bound, _)| bound.is_finite());
        let last = bounds.clone().next_back();
        let bound = bounds.find(|(_, count)| *count >= rank).or(last);
        bound.filter(|_| rank > 0.0).map(|(bound, _)| *bound)
    }
}

type Labels<'l> = Vec<(&'l str, String)>;

/// `name{label="value",…} number`
fn sample(line: &str) -> Option<(&str, Labels<'_>, f64)> {
    let end = line.find(['{', ' '])?;
    let (name, mut rest) = line.split_at(end);
    let mut labels = Vec::new();
    while let Some(more) = rest.strip_prefix(['{', ',']) {
        let Some((label, quoted)) = more.split_once("=\"") else {
            rest = more;
            break;
        };
        let mut value = String::new();
        let mut characters = quoted.char_indices();
        rest = loop {
            match characters.next()? {
                (at, '"') => break &quoted[at + 1..],
                (_, '\\') => value.push(match characters.next()? {
                    (_, 'n') => '\n',
                    (_, character) => character,
                }),
                (_, character) => value.push(character),
            }
        };
        labels.push((label, value));
    }
    Some((name, labels, rest.trim_start_matches('}').split_whitespace().next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "\
# HELP klamm_connections Connections.
kafka_brokers 3
klamm_connections{listener=\"a\",software=\"librd\\\"kafka\\n\",version=\"2.3\"} 4
klamm_connections{listener=\"b\",software=\"librd\\\"kafka\\n\",version=\"2.3\"} 1
klamm_request_seconds_bucket{api=\"Produce\",le=\"0.001\"} 90
klamm_request_seconds_bucket{api=\"Produce\",le=\"0.01\"} 100
klamm_request_seconds_bucket{api=\"Produce\",le=\"+Inf\"} 100
klamm_request_seconds_sum{api=\"Produce\"} 0.5
klamm_request_seconds_count{api=\"Produce\"} 100
klamm_connections{broken=\"
";

    #[test]
    fn a_page_is_read_with_its_quotes() {
        let page = BrokerMetrics::read(PAGE);
        assert_eq!(page.clients[&("librd\"kafka\n".to_owned(), "2.3".to_owned())], 5.0);
        let times = &page.requests["Produce"];
        assert_eq!((times.count(), times.mean(), times.quantile(0.99)), (100.0, Some(0.005), Some(0.01)));
    }

    #[test]
    fn latencies_are_the_difference_between_two_scrapes() {
        let before = BrokerMetrics::read(PAGE);
        let mut now = BrokerMetrics::read(PAGE);
        assert!(now.since(&before).requests.is_empty());
        now.add(&before);
        let since = now.since(&before);
        assert_eq!(since.requests["Produce"].count(), 100.0);
        // After a restart all is new.
        assert_eq!(before.since(&now).requests["Produce"].count(), 100.0);
    }
}
