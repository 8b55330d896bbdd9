//! What a request passes through between the network and its handler: the connection's session, SASL, and the [`call::Call`]
//! that carries the request and encodes its response.

pub(crate) mod call;
pub(crate) mod connection_counts;
pub(crate) mod intake;
pub(crate) mod kinds;
pub(crate) mod rejections;
pub(crate) mod request_times;
pub(crate) mod sasl;
pub(crate) mod session;
pub(crate) mod turns;
