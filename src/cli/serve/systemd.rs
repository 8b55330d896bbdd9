//! Running under systemd: notifications of the broker's state (sd_notify), and `systemctl reload`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use klamm_cli_base::exit::{Exit, Signals};

pub(super) const READY: &str = "READY=1";
pub(super) const STOPPING: &str = "STOPPING=1";

/// The exit code for the next signal that stops a starting broker. A reload does not.
pub(super) async fn stop_signal(signals: &mut Signals) -> Exit {
    loop {
        match signals.next_of_service().await {
            None if is_service() => {}
            exit => return exit.unwrap_or(Exit::Done),
        }
    }
}

/// Whether systemd runs this process as a service. `INVOCATION_ID` does not tell, because desktop sessions inherit it.
pub(super) fn is_service() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some_and(|socket| !socket.is_empty())
        || std::env::var("SYSTEMD_EXEC_PID").is_ok_and(|pid| pid.parse() == Ok(std::process::id()))
}

/// A failure is only logged; it explains why systemd keeps waiting.
pub(super) fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, state) {
        tracing::warn!("cannot send {state} to NOTIFY_SOCKET={}: {error}", socket.display());
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_is_notified_at_a_path_and_at_an_abstract_address() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("klamm-test-{}", path.display());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        for (socket, location) in [
            (UnixDatagram::bind(&path).unwrap(), path.into_os_string()),
            (UnixDatagram::bind_addr(&address).unwrap(), format!("@{name}").into()),
        ] {
            send(&location, READY).unwrap();
            let mut heard = [0; 64];
            let length = socket.recv(&mut heard).unwrap();
            assert_eq!(&heard[..length], READY.as_bytes(), "{location:?}");
        }
        assert!(send(OsStr::new("/nowhere/notify"), READY).is_err());
    }
}
