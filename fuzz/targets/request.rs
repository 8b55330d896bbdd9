//! What a broker reads from a stranger: a request header and a request of any API and version.
#![no_main]

use bytes::Bytes;
use klamm_protocol::frame::RequestHeader;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::schema::Kind;
use klamm_protocol::single_batch::SingleBatch;
use klamm_protocol::{Decoder, Message as _};
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: klamm_fuzz::write_seeds("request"), |data: &[u8]| {
    if let Some(single) = SingleBatch::read(data) {
        let mut decoder = Decoder::new(Bytes::copy_from_slice(data));
        let header = RequestHeader::decode(&mut decoder).expect("only the short way reads the header");
        let request = ProduceRequest::decode(&mut decoder, header.api_version).expect("only the short way reads it");
        let records = request.topic_data[0].partition_data[0].records.as_ref();
        assert_eq!(records.and_then(|records| records.inline()).expect("no records"), single.batch);
    }
    let mut decoder = Decoder::new(Bytes::copy_from_slice(data));
    let Ok(header) = RequestHeader::decode(&mut decoder) else { return };
    let Some(entry) = klamm_fuzz::entry(Kind::Request, header.api_key) else { return };
    klamm_fuzz::recode(entry, &decoder.take_remaining(), header.api_version);
});
