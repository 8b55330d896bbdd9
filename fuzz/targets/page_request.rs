//! The head of a request for a page of metrics or health. A head that is complete means the same however much follows it.
#![no_main]

use klamm_observe::pages::parse;
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 3] = [
    (0, "GET /metrics?name=a#b HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n\r\n"),
    (0, "HEAD /ready HTTP/1.0\n\n"),
    (0, "POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}"),
];

fuzz_target!(init: klamm_fuzz::write_texts("page_request", &SEEDS), |data: &[u8]| {
    let Some((cut, request)) = data.split_first() else { return };
    let whole = parse(request);
    if let Some(early) = parse(&request[..request.len().min(usize::from(*cut))]) {
        assert_eq!(format!("{:?}", Some(early)), format!("{whole:?}"));
    }
});
