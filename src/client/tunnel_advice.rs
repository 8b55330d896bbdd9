//! The setting that a user needs who reaches a bootstrap address, but not the addresses that the brokers advertise.

use klamm_net::outgoing::{Address, ConnectTo};
use klamm_types::shell_word;

use crate::options::ClientOptions;

/// `answering` is one of the `bootstrap` addresses. `None` if one of those is advertised, or if a socket is not TCP: then a
/// tunnel is not the cause.
pub fn tunnel_advice(
    bootstrap: &[Address],
    answering: &Address,
    advertised: &[Address],
    options: &ClientOptions,
) -> Option<String> {
    let is_advertised = |address: &Address| advertised.iter().any(|it| it.is_spelled_like(address));
    let has_unix = advertised.iter().chain([answering]).any(|address| address.host().is_none());
    if has_unix || bootstrap.iter().any(is_advertised) {
        return None;
    }
    let (pairs, ports) = match advertised {
        [] => return None,
        [only] => (format!("{only}={}", options.connect_to.reachable(answering)), ""),
        // The bootstrap address leads to one of them, but nothing tells which.
        several => {
            let pairs = Vec::from_iter(several.iter().map(|address| format!("{address}=localhost:PORT")));
            (pairs.join(","), ", with the port that is forwarded to each broker")
        }
    };
    let setting = format!("{}={pairs}", ConnectTo::PROPERTY);
    let remedy = match options.properties_flag {
        Some(flag) => format!("put '{setting}' into the file of '{flag} FILE'"),
        None => format!("add '-X {}'", shell_word(setting)),
    };
    Some(format!("behind a tunnel or a published port, {remedy}{ports}"))
}
