//! Refuses connections before they take the descriptors that storage needs. A log directory that cannot create a file goes
//! offline.

use std::os::fd::AsRawFd;

use klamm_types::DescriptorBudget;
use nix::sys::resource::{Resource, getrlimit};
use tracing::warn;

/// Whether a connection that was just accepted may stay. Those of other nodes, of monitoring and of local commands have
/// priority: they still may when clients are refused.
pub fn has_room_for(connection: &impl AsRawFd, has_priority: bool) -> bool {
    // `prlimit` can change it at any time.
    let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE) else { return true };
    let (budget, descriptor) = (DescriptorBudget::of(limit), connection.as_raw_fd());
    let is_refused =
        if has_priority { budget.is_for_storage(descriptor) } else { budget.is_reserved(descriptor) };
    if is_refused {
        warn!(
            "connection rejected: the process is near its limit of {limit} open files; raise that with 'ulimit -Hn' or \
             systemd's LimitNOFILE"
        );
    }
    !is_refused
}
