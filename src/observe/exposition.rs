//! Metrics in Prometheus' text format: families, each with its samples.

use std::fmt::{Display, Write as _};

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// A piece ends with the line that reaches this size.
const PIECE_BYTES: usize = 60 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only grows, except that a restart resets it.
    Counter,
    Gauge,
    Histogram,
}

/// The definition of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    /// The names of its labels, in the order of [`Samples::add`]'s values.
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

/// A page of metrics that is being written.
#[derive(Default)]
pub struct Exposition {
    text: String,
    /// Takes each full piece, and returns whether it wants the rest.
    send: Option<Box<dyn FnMut(String) -> bool>>,
    is_cancelled: bool,
}

/// One metric, with a sample for each set of labels.
pub struct Family<'p> {
    page: &'p mut Exposition,
    name: &'p str,
}

/// A [`Metric`] that is being written: its labels have their names from the table.
pub struct Samples<'p> {
    family: Family<'p>,
    labels: &'static [&'static str],
}

impl Samples<'_> {
    /// A sample with the values of all labels.
    pub fn add<const N: usize>(&mut self, values: [&str; N], value: impl Display) {
        self.part("", values, value);
    }

    /// A sample of a histogram: `suffix` is `_bucket`, whose last label is `le`, or `_sum` or `_count`.
    pub fn part<const N: usize>(&mut self, suffix: &str, values: [&str; N], value: impl Display) {
        let labels =
            std::array::from_fn::<_, N, _>(|at| (self.labels.get(at).copied().unwrap_or("le"), values[at]));
        self.family.part(suffix, &labels, value);
    }
}

impl Exposition {
    /// A page that is passed to `send` in pieces, until that returns `false`. [`Self::into_text`] returns the last piece.
    pub fn in_pieces(send: impl FnMut(String) -> bool + 'static) -> Self {
        Self { send: Some(Box::new(send)), ..Self::default() }
    }

    /// Whether nobody wants the rest of the page.
    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled
    }

    /// Begins a metric of a table.
    pub fn metric(&mut self, metric: &Metric) -> Samples<'_> {
        Samples { family: self.family(metric.name, metric.kind, metric.help), labels: metric.labels }
    }

    /// Begins a metric. Prometheus requires all samples of a name to be adjacent, so each name is begun once.
    pub fn family<'p>(&'p mut self, name: &'p str, kind: Kind, help: &str) -> Family<'p> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let _ = write!(self.text, "# HELP {name} ");
        push_escaped(&mut self.text, help, false);
        let _ = writeln!(self.text, "\n# TYPE {name} {kind}");
        Family { page: self, name }
    }

    pub fn into_text(self) -> String {
        self.text
    }
}

impl Family<'_> {
    /// A sample; `value` is any number.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.part("", labels, value);
    }

    /// A sample of a histogram: `suffix` is `_bucket`, `_sum` or `_count`.
    pub fn part(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        if self.page.is_cancelled {
            return;
        }
        // A page may have a million of these: nothing is allocated for one.
        let page = &mut self.page.text;
        page.push_str(self.name);
        page.push_str(suffix);
        for (index, (label, text)) in labels.iter().enumerate() {
            page.push(if index == 0 { '{' } else { ',' });
            page.push_str(label);
            page.push_str("=\"");
            push_escaped(page, text, true);
            page.push('"');
        }
        page.push_str(if labels.is_empty() { " " } else { "} " });
        let _ = writeln!(page, "{value}");
        if page.len() >= PIECE_BYTES
            && let Some(send) = &mut self.page.send
        {
            self.page.is_cancelled = !send(std::mem::take(page));
        }
    }
}

/// Escapes `text`, so that names chosen by clients cannot end a line or a label.
fn push_escaped(page: &mut String, text: &str, in_quotes: bool) {
    let is_special = |at: char| at == '\\' || at == '\n' || at == '"' && in_quotes;
    let mut rest = text;
    while let Some(at) = rest.find(is_special) {
        page.push_str(&rest[..at]);
        page.push('\\');
        page.push(if rest.as_bytes()[at] == b'\n' { 'n' } else { rest.as_bytes()[at].into() });
        rest = &rest[at + 1..];
    }
    page.push_str(rest);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labels_of_a_metric_come_from_its_row() {
        let metric = Metric { name: "t", kind: Kind::Histogram, labels: &["api"], help: "Time." };
        let mut page = Exposition::default();
        let mut samples = page.metric(&metric);
        samples.part("_bucket", ["Fetch", "0.5"], 3);
        samples.part("_sum", ["Fetch"], 1.25);
        let text = page.into_text();
        assert!(
            text.ends_with("histogram\nt_bucket{api=\"Fetch\",le=\"0.5\"} 3\nt_sum{api=\"Fetch\"} 1.25\n"),
            "{text}"
        );
    }

    #[test]
    fn names_of_clients_stay_within_their_label() {
        let mut page = Exposition::default();
        let mut lag = page.family("lag", Kind::Gauge, "Records\nbehind.");
        lag.sample(&[("group", "a\"} 1\nlag \\")], 7);
        lag.sample(&[], 1.5);
        assert_eq!(
            page.into_text(),
            "# HELP lag Records\\nbehind.\n# TYPE lag gauge\nlag{group=\"a\\\"} 1\\nlag \\\\\"} 7\nlag 1.5\n"
        );
    }
}
