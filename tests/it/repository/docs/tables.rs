//! The tables of metrics, APIs and differing defaults are generated. `UPDATE=1 cargo test --test it docs` rewrites them.

use std::{env, fs};

use klamm_config::{Fallback, table};
use klamm_protocol::apis::TABLE;
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;

use super::markdown::root;
use crate::support::in_process::TestBroker;

const END: &str = "<!-- end of generated table -->";

fn render<const N: usize>(heading: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.map(|it| it.replace('|', "\\|")).join(" | "));
    let rows: String = rows.map(line).collect();
    assert!(!rows.is_empty(), "the table {heading:?} has no rows");
    format!("{}{}|\n{rows}", line(heading.map(str::to_owned)), "|---".repeat(N))
}

/// Compares each named table with the text after its `<!-- generated: NAME -->`, or rewrites that text.
fn check_or_update(path: &str, tables: &[(&str, String)]) {
    let stored = fs::read_to_string(root().join(path)).unwrap();
    let mut fresh = stored.clone();
    for (name, table) in tables {
        let marker = format!("<!-- generated: {name} -->\n");
        let start = fresh.find(&marker).unwrap_or_else(|| panic!("{path} lacks {marker}")) + marker.len();
        let length = fresh[start..].find(END).unwrap_or_else(|| panic!("{path} lacks {END}"));
        fresh.replace_range(start..start + length, &format!("\n{table}\n"));
    }
    if fresh != stored {
        let may_update = env::var_os("UPDATE").is_some();
        assert!(may_update, "{path} is stale: run `UPDATE=1 cargo test --test it docs`");
        // Other tests read the page at the same time.
        let temporary = root().join(path).with_extension("new");
        fs::write(&temporary, fresh).unwrap();
        fs::rename(temporary, root().join(path)).unwrap();
    }
}

#[test]
fn the_table_of_metrics_is_up_to_date() {
    let rows = klamm_server::metric_definitions().map(|metric| {
        let kind = format!("{:?}", metric.kind).to_lowercase();
        [format!("`{}`", metric.name), kind, metric.labels.join(", "), metric.help.to_owned()]
    });
    let table = render(["Metric", "Type", "Labels", "Description"], rows);
    check_or_update("docs/reference/metrics.md", &[("metrics", table)]);
}

fn differing_defaults() -> String {
    let cell = |default| match default {
        Fallback::Null => "not set".to_owned(),
        Fallback::Required => "required".to_owned(),
        Fallback::Value(text) => format!("`{text}`"),
    };
    let rows = table::KEYS.iter().filter(|key| key.fallback() != key.default);
    let rows = rows
        .map(|key| [format!("`{}`", key.name), cell(key.default), cell(key.fallback()), key.doc.to_owned()]);
    render(["Key", "Kafka", "klamm", "Description"], rows)
}

async fn advertised_apis() -> String {
    // The telemetry APIs are advertised only with a metrics listener.
    let mut broker = TestBroker::with(1, &[("klamm.metrics.listener", "127.0.0.1:0")]).await;
    let mut advertised = broker.connect().call(0, &ApiVersionsRequest::default()).await.api_keys;
    broker.stop().await;
    advertised.sort_by_key(|api| api.api_key);
    let rows = advertised.iter().map(|api| {
        let name = TABLE.iter().find(|row| row.key as i16 == api.api_key).unwrap().name;
        let versions = match (api.min_version, api.max_version) {
            (lowest, highest) if lowest == highest => lowest.to_string(),
            (lowest, highest) => format!("{lowest}–{highest}"),
        };
        [api.api_key.to_string(), name.to_owned(), versions]
    });
    render(["Key", "API", "Versions"], rows)
}

#[tokio::test]
async fn the_tables_of_defaults_and_apis_are_up_to_date() {
    let tables = [("defaults", differing_defaults()), ("apis", advertised_apis().await)];
    check_or_update("docs/reference/kafka.md", &tables);
}

#[test]
fn the_rules_file_has_the_alerts_of_the_manual() {
    let read = |path: &str| fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let manual = read("docs/reference/alerts.md");
    let rows = manual.lines().filter(|line| line.starts_with("| `Klamm"));
    let rows: Vec<Vec<&str>> =
        rows.map(|row| row.split('|').skip(1).map(|cell| cell.trim().trim_matches('`')).collect()).collect();
    let rules = read("packages/prometheus/alerts.yml");
    let rules: Vec<&str> = rules.split("- alert: ").skip(1).collect();
    let names = rules.iter().map(|rule| rule.lines().next().unwrap());
    assert_eq!(names.collect::<Vec<_>>(), rows.iter().map(|row| row[0]).collect::<Vec<_>>());
    let words = |text: &str| -> Vec<String> {
        let words = text.split(|c: char| c.is_whitespace() || "()[]{},".contains(c));
        words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
    };
    for (rule, row) in rules.iter().zip(&rows) {
        let wait = rule.lines().find_map(|line| line.trim().strip_prefix("for: ")).unwrap_or_default();
        assert_eq!(wait, row[2].replace(" min", "m"), "{}", row[0]);
        // The manual has the condition without the parts that select klamm's series and bridge restarts.
        let mut expression = words(rule.split("labels:").next().unwrap()).into_iter();
        for word in words(row[1]) {
            assert!(expression.any(|it| it == word), "{}: the rule lacks {word}", row[0]);
        }
    }
}
