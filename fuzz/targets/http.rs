//! The URLs of klamm's HTTP client. A URL that is printed parses to the same URL.
#![no_main]

use klamm_net::http::Url;
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 2] = [(0, "https://example.org:8443/keys?set=1#top"), (0, "http://[::1]")];

fuzz_target!(init: klamm_fuzz::write_texts("http", &SEEDS), |data: &[u8]| {
    let Some(text) = data.get(1..) else { return };
    if let Ok(url) = String::from_utf8_lossy(text).parse::<Url>() {
        assert_eq!(url.to_string().parse(), Ok(url));
    }
});
