//! Runs the `console` blocks of each page, in order, in one bash session.
//!
//! A command starts with `$ ` and continues on the indented lines right after it if it is visibly unfinished. It must exit
//! with 0, and print the lines that follow it. In those lines, `...` matches any text, or any number of lines if it stands
//! alone, and the width of white space does not matter. `ready` lines come from background servers: the test waits for
//! them, in any order. The README's standard output is a terminal, and that of the other pages a pipe.

use std::path::Path;

use super::markdown::{Block, Page, manual};
use super::shell::{Shell, Stdout};
use crate::support::ports::free_port;

/// The ports that examples may use. Each session replaces them with its own.
const PORTS: [&str; 4] = [":9092", ":9093", ":8081", ":9404"];

/// The languages of blocks that contain no commands.
const NOT_SHELL: [&str; 5] = ["text", "properties", "json", "python", "js"];

macro_rules! pages {
    ($($test:ident: $path:literal,)*) => {
        const PAGES: &[&str] = &[$($path),*];
        $(
            #[test]
            fn $test() {
                run_page(&Page::read($path)).unwrap_or_else(|failure| panic!("{failure}"));
            }
        )*
    };
}

pages! {
    readme: "README.md",
    backup: "docs/copies/backup.md",
    broker: "docs/servers/broker.md",
    changing_nodes: "docs/servers/changing-nodes.md",
    cluster: "docs/servers/cluster.md",
    command_line: "docs/reference/command-line.md",
    comparing: "docs/reference/comparing.md",
    consumer_groups: "docs/applications/consumer-groups.md",
    copying_a_node: "docs/copies/copying-a-node.md",
    csv: "docs/shell/csv.md",
    disaster_recovery: "docs/copies/disaster-recovery.md",
    erasing: "docs/shell/erasing.md",
    formats: "docs/shell/formats.md",
    growing: "docs/servers/growing.md",
    incident: "docs/shell/incident.md",
    inspecting: "docs/shell/inspecting.md",
    install: "docs/install.md",
    keys: "docs/shell/keys.md",
    kubernetes: "docs/servers/kubernetes.md",
    log_directories: "docs/shell/log-directories.md",
    mirror: "docs/copies/mirror.md",
    monitoring: "docs/servers/monitoring.md",
    producing: "docs/shell/producing.md",
    program_log: "docs/shell/program-log.md",
    querying: "docs/shell/querying.md",
    queues: "docs/applications/queues.md",
    repairing: "docs/copies/repairing.md",
    replacing_secrets: "docs/servers/replacing-secrets.md",
    restore: "docs/copies/restore.md",
    schemas: "docs/applications/schemas.md",
    security: "docs/servers/security.md",
    shipping: "docs/shell/shipping.md",
    tailing: "docs/shell/tailing.md",
    topics: "docs/shell/topics.md",
    tour: "docs/tour.md",
    transactions: "docs/applications/transactions.md",
}

struct Example {
    line: usize,
    command: String,
    output: Vec<String>,
}

fn is_run(block: &Block) -> bool {
    block.language == "console" && !block.is_marked_not_run
}

fn examples(block: &Block) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for (line, text) in (block.line + 1..).zip(&block.lines) {
        if let Some(command) = text.strip_prefix("$ ") {
            examples.push(Example { line, command: command.to_owned(), output: Vec::new() });
            continue;
        }
        let example = examples.last_mut().unwrap_or_else(|| panic!("line {line}: output without a command"));
        let is_unfinished = example.command.contains('\n')
            || ["\\", "|", "{", "&&", " do"].iter().any(|end| example.command.ends_with(end));
        if is_unfinished && example.output.is_empty() && text.starts_with("  ") {
            example.command += &format!("\n{text}");
        } else {
            example.output.push(text.clone());
        }
    }
    examples
}

fn run_page(page: &Page) -> Result<(), String> {
    let ports = PORTS.map(|port| (port, format!(":{}", free_port())));
    let localize =
        |text: &str| ports.iter().fold(text.to_owned(), |text, (shown, own)| text.replace(shown, own));
    let stdout = if page.path == Path::new("README.md") { Stdout::Terminal } else { Stdout::Pipe };
    let mut shell = Shell::start(&localize("127.0.0.1:9092"), stdout);
    for example in page.blocks.iter().filter(|block| is_run(block)).flat_map(examples) {
        let command = localize(&with_explicit_listener(&example.command));
        let shown = example.output.iter().map(|line| localize(line)).collect();
        run_example(&mut shell, &command, shown).map_err(|failure| {
            format!("{}:{}: {command}\n{failure}\n{}", page.path.display(), example.line, shell.logs())
        })?;
    }
    match shell.run("jobs -r", 0)?.as_slice() {
        [] => Ok(()),
        jobs => Err(format!("{} leaves jobs running: {jobs:#?}", page.path.display())),
    }
}

/// Spells out a server's default address, so that its port can be replaced.
fn with_explicit_listener(command: &str) -> String {
    if command.contains("--listen") {
        return command.to_owned();
    }
    command
        .replace("klamm serve ", "klamm serve --listen 127.0.0.1:9092 ")
        .replace("klamm registry ", "klamm registry --listen 127.0.0.1:8081 ")
}

fn run_example(shell: &mut Shell, command: &str, mut shown: Vec<String>) -> Result<(), String> {
    let ready_lines = shown.iter().filter(|line| line.starts_with("ready ")).count();
    let mut printed = shell.run(command, ready_lines)?;
    if ready_lines > 0 {
        shown.sort();
        printed.sort();
    }
    if lines_match(&shown, &printed) {
        return Ok(());
    }
    Err(format!("the page shows:\n{}\nthe command printed:\n{}", shown.join("\n"), printed.join("\n")))
}

fn lines_match(shown: &[String], printed: &[String]) -> bool {
    let normalize = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    match (shown, printed) {
        ([], _) => printed.is_empty(),
        ([first, rest @ ..], _) if first == "..." => {
            (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]))
        }
        ([first, rest @ ..], [line, later @ ..]) => {
            text_matches(&normalize(first), &normalize(line)) && lines_match(rest, later)
        }
        (_, []) => false,
    }
}

fn text_matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once("...") else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|skipped| text.get(skipped..)).any(|tail| text_matches(rest, tail))
}

/// The first `:NNNN` in a command that is not one of [`PORTS`].
fn foreign_port(command: &str) -> Option<&str> {
    let digits_after = |at: usize| command[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
    let ports = command.match_indices(':').filter(|(at, _)| matches!(digits_after(*at), 4 | 5));
    ports.map(|(at, _)| &command[at..at + 5]).find(|port| !PORTS.contains(port))
}

fn block_problem(page: &Page, block: &Block) -> Option<String> {
    if block.is_marked_not_run {
        return None;
    }
    if is_run(block) {
        if !PAGES.iter().any(|path| page.path == Path::new(path)) {
            return Some("add the page to `pages!`".to_owned());
        }
        let unreplaced = |example: &Example| foreign_port(&example.command).map(str::to_owned);
        return examples(block).iter().find_map(unreplaced).map(|port| format!("{port} is not in PORTS"));
    }
    let is_command = |line: &String| ["$ ", "klamm ", "cargo "].iter().any(|start| line.starts_with(start));
    let may_be_shell = !NOT_SHELL.contains(&&*block.language) || block.lines.iter().any(is_command);
    may_be_shell.then(|| "make it a `console` block, or put <!-- not run: REASON --> above it".to_owned())
}

#[test]
fn every_shell_block_is_run_or_marked_as_not_run() {
    let mut problems = Vec::new();
    for page in manual() {
        let path = page.path.display();
        for block in &page.blocks {
            let problem = block_problem(&page, block);
            problems.extend(problem.map(|problem| format!("{path}:{}: {problem}", block.line)));
        }
        let is_fence = |line: &&String| ["```", "~~~"].iter().any(|it| line.trim_start().starts_with(it));
        let unparsed = page.prose.iter().filter(is_fence);
        problems.extend(unparsed.map(|line| format!("{path}: use an unindented backtick fence: {line}")));
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_wrong_example_fails() {
    let run = |block: &str| run_page(&Page::parse(Path::new("page"), &format!("```console\n{block}\n```")));
    assert_eq!(run("$ seq 9 12\n9\n...\n1...\n$ echo a |\n    cat\na"), Ok(()));
    for (block, failure) in [
        ("$ echo a\nb", "the command printed"),
        ("$ echo a", "the command printed"),
        ("$ true\na", "the command printed"),
        ("$ echo abc\na...b", "the command printed"),
        ("$ false | cat", "exit status 1"),
        ("$ tail -f /dev/null &", "leaves jobs running"),
    ] {
        let message = run(block).unwrap_err();
        assert!(message.contains(failure), "{block}: {message}");
    }
}
