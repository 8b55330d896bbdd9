//! Decodes the part of OpenTelemetry's `MetricsData` that Kafka clients push.
//!
//! Other fields are skipped. So are histograms and summaries, which no KIP-714 metric uses.

use std::collections::BTreeMap;

use klamm_observe::exposition::Kind;
use prost::Message;
use thiserror::Error;

#[derive(Clone, PartialEq, Message)]
struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceMetrics>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeMetrics>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<Metric>,
}

#[derive(Clone, PartialEq, Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "5")]
    gauge: Option<Gauge>,
    #[prost(message, optional, tag = "7")]
    sum: Option<Sum>,
}

#[derive(Clone, PartialEq, Message)]
struct Gauge {
    #[prost(message, repeated, tag = "1")]
    points: Vec<Point>,
}

#[derive(Clone, PartialEq, Message)]
struct Sum {
    #[prost(message, repeated, tag = "1")]
    points: Vec<Point>,
    #[prost(int32, tag = "2")]
    temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Point {
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<KeyValue>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    integer: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(bool, optional, tag = "2")]
    boolean: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    integer: Option<i64>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
}

/// The number of OpenTelemetry's `AGGREGATION_TEMPORALITY_DELTA`.
const DELTA: i32 = 1;

/// A metric name and its labels, in a form that is valid for Prometheus.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    pub name: String,
    pub labels: BTreeMap<String, String>,
}

/// The memory overhead of a small label map.
const LABELS_BYTES: usize = 600;

#[derive(Debug, Error)]
pub(super) enum PushError {
    #[error("malformed OTLP metrics: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// Resource attributes are copied to every sample, so a small push can expand greatly.
    #[error("the metrics take more than {0} bytes")]
    TooLarge(usize),
}

impl Series {
    /// The approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        let labels =
            self.labels.iter().map(|(name, value)| name.len() + value.len() + 2 * size_of::<String>());
        size_of::<Self>() + size_of::<Sample>() + LABELS_BYTES + self.name.len() + labels.sum::<usize>()
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sample {
    pub kind: Kind,
    pub value: f64,
    /// Whether the value is a delta since the previous push.
    pub is_delta: bool,
}

/// Decodes the wanted metrics of a push. Their samples may take up to `bytes_max` in memory.
pub(super) fn samples(
    body: &[u8],
    bytes_max: usize,
    is_requested: impl Fn(&str) -> bool,
) -> Result<BTreeMap<Series, Sample>, PushError> {
    let mut samples = BTreeMap::new();
    let mut bytes = 0;
    for pushed in MetricsData::decode(body)?.resources {
        let common = pushed.resource.map(|resource| labels(resource.attributes)).unwrap_or_default();
        for metric in
            pushed.scopes.into_iter().flat_map(|scope| scope.metrics).filter(|it| is_requested(&it.name))
        {
            let (kind, is_delta, points) = match (metric.sum, metric.gauge) {
                (Some(sum), _) if sum.is_monotonic => (Kind::Counter, sum.temporality == DELTA, sum.points),
                (Some(sum), _) => (Kind::Gauge, sum.temporality == DELTA, sum.points),
                (None, Some(gauge)) => (Kind::Gauge, false, gauge.points),
                (None, None) => continue,
            };
            let name = family_name(&metric.name);
            for point in points {
                let Some(value) = point.double.or(point.integer.map(|number| number as f64)) else {
                    continue;
                };
                let mut labels = labels(point.attributes);
                labels.extend(common.clone());
                let series = Series { name: name.clone(), labels };
                bytes += series.size_bytes();
                if bytes > bytes_max {
                    return Err(PushError::TooLarge(bytes_max));
                }
                samples.insert(series, Sample { kind, value, is_delta });
            }
        }
    }
    Ok(samples)
}

/// Kafka's metric names are only sanitized. Others get a prefix that no broker metric has.
fn family_name(name: &str) -> String {
    let name = identifier(name);
    if name.starts_with("org_apache_kafka_") { name } else { format!("client_{name}") }
}

fn labels(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let label = |attribute: KeyValue| {
        let value = attribute.value?;
        let text = value
            .text
            .or_else(|| value.boolean.map(|it| it.to_string()))
            .or_else(|| value.integer.map(|it| it.to_string()))
            .or_else(|| value.double.map(|it| it.to_string()))?;
        Some((identifier(&attribute.key), text))
    };
    // Prometheus reserves label names that start with `__`.
    attributes.into_iter().filter_map(label).filter(|(name, _)| !name.starts_with("__")).collect()
}

/// A valid Prometheus name: letters, digits and `_`, not starting with a digit.
fn identifier(name: &str) -> String {
    let valid = |character: char| if character.is_ascii_alphanumeric() { character } else { '_' };
    let name: String = name.chars().map(valid).collect();
    if name.starts_with(|first: char| first.is_ascii_digit()) || name.is_empty() {
        format!("_{name}")
    } else {
        name
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn attribute(key: &str, text: &str) -> KeyValue {
        let value = AnyValue { text: Some(text.to_owned()), ..AnyValue::default() };
        KeyValue { key: key.to_owned(), value: Some(value) }
    }

    /// A push of delta counters with these names.
    pub fn deltas(names: impl Iterator<Item = String>) -> Vec<u8> {
        let sum = Sum {
            points: vec![Point { integer: Some(1), ..Point::default() }],
            temporality: DELTA,
            is_monotonic: true,
        };
        let metrics = names.map(|name| Metric { name, sum: Some(sum.clone()), gauge: None }).collect();
        let resources = vec![ResourceMetrics { resource: None, scopes: vec![ScopeMetrics { metrics }] }];
        MetricsData { resources }.encode_to_vec()
    }

    /// A client's push: a counter with value `total`, and a custom gauge.
    pub fn push(total: i64, is_delta: bool) -> Vec<u8> {
        let point = Point {
            attributes: vec![attribute("node.id", "1"), attribute("__name__", "up")],
            integer: Some(total),
            double: None,
        };
        let temporality = if is_delta { DELTA } else { 2 };
        let sum = Sum { points: vec![point], temporality, is_monotonic: true };
        let gauge = Gauge { points: vec![Point { double: Some(1.5), ..Point::default() }] };
        let metrics = vec![
            Metric {
                name: "org.apache.kafka.producer.connection.creation.total".into(),
                sum: Some(sum),
                gauge: None,
            },
            Metric { name: "my-app.load".into(), sum: None, gauge: Some(gauge) },
            Metric { name: "a.histogram".into(), sum: None, gauge: None },
        ];
        let resource = Some(Resource { attributes: vec![attribute("client_rack", "a")] });
        let resources = vec![ResourceMetrics { resource, scopes: vec![ScopeMetrics { metrics }] }];
        MetricsData { resources }.encode_to_vec()
    }

    #[test]
    fn names_and_labels_become_valid_for_prometheus() {
        let samples = samples(&push(7, true), 1 << 20, |_| true).unwrap();
        let labels = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let expected = BTreeMap::from([
            (
                Series { name: "client_my_app_load".into(), labels: labels(&[("client_rack", "a")]) },
                Sample { kind: Kind::Gauge, value: 1.5, is_delta: false },
            ),
            (
                Series {
                    name: "org_apache_kafka_producer_connection_creation_total".into(),
                    labels: labels(&[("client_rack", "a"), ("node_id", "1")]),
                },
                Sample { kind: Kind::Counter, value: 7.0, is_delta: true },
            ),
        ]);
        assert_eq!(samples, expected);
        assert!(matches!(super::samples(b"\xff\xff", 1 << 20, |_| true), Err(PushError::Malformed(_))));
        assert!(matches!(super::samples(&push(7, true), 1_000, |_| true), Err(PushError::TooLarge(_))));
    }
}
