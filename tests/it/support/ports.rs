//! Ports that stay a test's own while nothing listens there: before a node starts, and while it is dead.
//!
//! A process claims a block of TCP ports by holding the UDP port of its first number, as `tests/interop/harness.py` does.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

/// Below those that the system gives to outgoing connections, and to listeners on port 0.
const PORTS: Range<u16> = 11_000..32_000;
const BLOCK: u16 = 10;

struct Claims {
    held: Vec<UdpSocket>,
    unused: Range<u16>,
}

static CLAIMS: Mutex<Claims> = Mutex::new(Claims { held: Vec::new(), unused: 0..0 });

impl Claims {
    fn claim_block(&mut self) {
        let claim = |first| Some((first, UdpSocket::bind(("127.0.0.1", first)).ok()?));
        let (first, socket) = PORTS.step_by(BLOCK.into()).find_map(claim).expect("all ports are claimed");
        self.held.push(socket);
        self.unused = first..first + BLOCK;
    }
}

/// A port that no other test gets, in this process or another.
pub fn free_port() -> u16 {
    let mut claims = CLAIMS.lock();
    loop {
        match claims.unused.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()) {
            Some(port) => return port,
            None => claims.claim_block(),
        }
    }
}

/// An address of this machine that refuses connections.
pub fn closed_port() -> String {
    format!("127.0.0.1:{}", free_port())
}
