//! Explains the lack of a thread, which a limit on processes causes.

use std::panic;
use std::sync::Once;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::error_directly;

const REMEDY: &str = "; raise the limit on processes and threads ('ulimit -u', TasksMax or pids.max)";

const EAGAIN: i32 = 11;

/// How tokio and the standard library begin their panics.
const PANICS: [&str; 2] = ["OS can't spawn worker thread", "failed to spawn thread"];

/// Ends the process with an error where a library would panic for lack of a thread. For a log directory, that is like a kill.
pub(crate) fn exit_instead_of_panicking() {
    let earlier = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        static REPORT: Once = Once::new();
        if !info.payload_as_str().is_some_and(|text| PANICS.iter().any(|start| text.starts_with(start))) {
            return earlier(info);
        }
        REPORT.call_once(|| error_directly(format_args!("cannot start a thread{REMEDY}")));
        std::process::exit(Exit::Failed.code().into());
    }));
}

/// What to append to an error's `message`. The start of a thread or a program fails with EAGAIN.
pub(crate) fn remedy_for(message: &str) -> &'static str {
    let refusal = std::io::Error::from_raw_os_error(EAGAIN).to_string();
    if message.ends_with(&refusal) { REMEDY } else { "" }
}
