//! What klamm's HTTP client reads: a URL, or a server's answer. The first byte picks which. A URL reads as the same when it is
//! printed, and an answer is the same however much follows it.
#![no_main]

use klamm_net::http::{Url, answered};
use libfuzzer_sys::fuzz_target;

const BYTES_MAX: usize = 1 << 10;
const SEEDS: [(u8, &str); 6] = [
    (0, "https://example.org:8443/keys?set=1#top"),
    (0, "http://[::1]"),
    (1, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"),
    (1, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;x=y\r\n{\r\n1\r\n}\r\n0\r\n\r\n"),
    (1, "HTTP/1.0 302 Found\r\nLocation: /other\r\n\r\n"),
    (1, "HTTP/1.1 204 No Content\r\n\r\n"),
];

fuzz_target!(init: klamm_fuzz::write_texts("http", &SEEDS), |data: &[u8]| {
    let Some((kind, rest)) = data.split_first() else { return };
    if kind % 2 == 0 {
        if let Ok(url) = String::from_utf8_lossy(rest).parse::<Url>() {
            assert_eq!(url.to_string().parse(), Ok(url));
        }
        return;
    }
    let whole = answered(rest, true, BYTES_MAX);
    if let Ok(Some(early)) = answered(&rest[..rest.len() / 2], false, BYTES_MAX) {
        let whole = whole.expect("more bytes spoil the answer").expect("more bytes are too few");
        assert_eq!(whole.status, early.status);
        assert!(whole.body.starts_with(&early.body));
    }
});
