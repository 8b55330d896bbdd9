//! No schema and no record overflows a stack, hangs or explodes: what lies within the limits works, and what lies beyond them is
//! refused with the limit's name. The sizes are such that work which grows faster than its input would not end.

mod avro;
mod commands;
mod json;
mod protobuf;

use std::fmt::Debug;

use klamm_schemas::difference::Sides;
use klamm_schemas::{Kind, Parsed, STACK_BYTES};

/// Runs `work` with the stack that the registry and the commands give to schemas.
fn on_deep_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work).unwrap().join().unwrap()
    })
}

fn read(kind: Kind, text: &str) -> Result<Parsed, String> {
    on_deep_stack(|| Parsed::read(kind, text, &[], true).map_err(|error| error.to_string()))
}

fn differences(reader: &Parsed, writer: &Parsed) -> Vec<String> {
    let found = on_deep_stack(|| reader.differences(writer, Sides { reader: "new", writer: "old" }));
    found.iter().map(ToString::to_string).collect()
}

/// What `part` makes of the numbers below `count`, with `separator` between them.
fn joined(count: usize, separator: &str, part: impl FnMut(usize) -> String) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(separator)
}

fn nested(depth: usize, open: &str, innermost: &str, close: &str) -> String {
    [&open.repeat(depth), innermost, &close.repeat(depth)].concat()
}

#[track_caller]
fn assert_rejected<T, E: Debug + ToString>(outcome: Result<T, E>, words: &str) {
    let message = outcome.err().expect("it is accepted").to_string();
    assert!(message.contains(words) && message.len() < 5_000, "{message:.300}");
}
