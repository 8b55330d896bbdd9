//! The metrics that a client pushes, in OpenTelemetry's protobuf. What is kept of them stays within its limit, and no name or label
//! adds a line to the page.
#![no_main]

#[path = "../../src/server/telemetry/otlp.rs"]
#[allow(dead_code, reason = "the broker reads more of a sample")]
mod otlp;

use klamm_observe::exposition::Exposition;
use libfuzzer_sys::fuzz_target;

const BYTES_MAX: usize = 1 << 16;

/// A field of protobuf that has a length.
fn field(number: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    let value = parts.concat();
    prost::encode_length_delimiter(value.len(), &mut bytes).expect("a Vec grows");
    [bytes, value].concat()
}

/// A sum of integers and a gauge of doubles, with attributes of each kind.
fn write_seeds() {
    let attribute = |number, value: &[u8]| field(number, &[&field(1, &[b"a.b"]), &field(2, &[value])]);
    let point = |value: &[u8]| field(1, &[&attribute(7, b"\x10\x01"), &attribute(7, b"\x18\x07"), value]);
    let sum = field(7, &[&point(b"\x31\x07\0\0\0\0\0\0\0"), b"\x10\x01\x18\x01"]);
    let gauge = field(5, &[&point(b"\x21\0\0\0\0\0\0\xf0\x3f")]);
    let metrics =
        [sum, gauge].map(|data| field(2, &[&field(1, &[b"org.apache.kafka.producer.rate"]), &data]));
    let resource = field(1, &[&attribute(1, &field(1, &[b"te\"xt\n"]))]);
    klamm_fuzz::write_texts(
        "pushed_metrics",
        &[(0, field(1, &[&resource, &field(2, &[&metrics.concat()])]))],
    );
}

fuzz_target!(init: write_seeds(), |data: &[u8]| {
    let Some(Ok(samples)) = data.get(1..).map(|body| otlp::samples(body, BYTES_MAX, |_| true)) else { return };
    assert!(samples.keys().map(otlp::Series::size_bytes).sum::<usize>() <= BYTES_MAX);
    for (series, sample) in &samples {
        let labels: Vec<_> = series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let mut page = Exposition::default();
        page.family(&series.name, sample.kind, "Help.").sample(&labels, sample.value);
        let page = page.into_text();
        assert_eq!(page.split_terminator('\n').filter(|line| !line.starts_with('#')).count(), 1, "{page}");
    }
});
