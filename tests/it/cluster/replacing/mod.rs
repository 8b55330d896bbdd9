//! What an operator needs to replace the nodes of a cluster one at a time: `check --replace`, `cluster wait`, the
//! programs in `cluster nodes`, and protection for what only one of the programs understands.

mod check;
mod old_formats;
mod programs;
mod running;
mod wait;

use serde_json::Value;

use crate::support::nodes::Nodes;

/// The exit code of a command, and the objects that it prints with `--json`.
fn run_json(nodes: &Nodes, arguments: &[&str]) -> (i32, Vec<Value>) {
    let output = nodes.klamm(&[arguments, &["--json"]].concat(), "");
    let text = output.out;
    assert!(!text.is_empty(), "{arguments:?}: {}", output.err);
    (output.code.unwrap(), text.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
}

fn wait_until_safe(nodes: &Nodes) {
    nodes.output_of(&["cluster", "wait", "--allow-downtime", "--timeout", "2m"], "");
}

/// Three combined nodes, each with a server.properties.
fn nodes_with_files() -> Nodes {
    let mut nodes = Nodes::none();
    for id in 1..=3 {
        nodes.add_by_file(id, "broker,controller");
    }
    nodes.start_all();
    wait_until_safe(&nodes);
    nodes
}

fn file_of(nodes: &Nodes, index: usize) -> String {
    nodes.dir(index).with_extension("properties").display().to_string()
}

/// Those of `findings` that are obstacles, each as `step: found`. Every one must have a remedy.
fn obstacles(findings: &[Value]) -> Vec<String> {
    let failed = findings.iter().filter(|finding| finding["ok"] == false);
    let line = |finding: &Value| {
        assert!(finding["remedy"].is_string(), "{finding}");
        format!("{}: {}", finding["step"].as_str().unwrap(), finding["found"].as_str().unwrap())
    };
    failed.map(line).collect()
}

/// Each of `parts` is in one of `lines`, and there are no other lines.
#[track_caller]
fn assert_lines(lines: &[String], parts: &[&str]) {
    for part in parts {
        assert!(lines.iter().any(|line| line.contains(part)), "{part}: {lines:#?}");
    }
    assert_eq!(lines.len(), parts.len(), "{lines:#?}");
}
