//! What a client reads from a broker it should not trust: two bytes of API key, two of version, a response header
//! and a response.
#![no_main]

use bytes::Bytes;
use klamm_protocol::frame::ResponseHeader;
use klamm_protocol::schema::Kind;
use klamm_protocol::{ApiKey, Decoder};
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: klamm_fuzz::write_seeds("response"), |data: &[u8]| {
    let mut decoder = Decoder::new(Bytes::copy_from_slice(data));
    let key = decoder.int16();
    let version = decoder.int16();
    let Some(key) = ApiKey::from_key(key) else { return };
    if ResponseHeader::decode(&mut decoder, key, version).is_err() {
        return;
    }
    let Some(entry) = klamm_fuzz::entry(Kind::Response, key.key()) else { return };
    klamm_fuzz::recode(entry, &decoder.take_remaining(), version);
});
