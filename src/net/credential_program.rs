//! Runs the programs that print credentials. None outlasts its time limit, or a process that ends in order.

use std::io::{self, Read};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use klamm_types::print_duration;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;

const TIMEOUT: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

static RUNNING: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
static PREPARE: OnceLock<fn(&mut Command)> = OnceLock::new();

/// Lets the binary undo, for each program, what it has changed in its own process. Only the first call has an effect.
pub fn prepare_with(prepare: fn(&mut Command)) {
    PREPARE.get_or_init(|| prepare);
}

/// Blocks. An error continues a sentence that begins with the program's name.
pub fn run(command: &mut Command) -> Result<Output, String> {
    if let Some(prepare) = PREPARE.get() {
        prepare(command);
    }
    run_within(command, TIMEOUT)
}

fn run_within(command: &mut Command, timeout: Duration) -> Result<Output, String> {
    // Stdin may have the records of `produce`.
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let child = child.map_err(|error| format!("cannot be started: {error}"))?;
    let pid = Pid::from_raw(child.id().cast_signed());
    RUNNING.lock().push(pid);
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || sender.send(output_of(child)));
    let output = ended.recv_timeout(timeout).inspect_err(|_| kill_tree(pid));
    RUNNING.lock().retain(|it| *it != pid);
    let output = output.map_err(|_| format!("did not end within {}", print_duration(timeout)))?;
    output.map_err(|error| format!("failed: {error}"))
}

/// A program that prints without end finds its pipe closed.
fn output_of(mut child: Child) -> io::Result<Output> {
    fn read(pipe: Option<impl Read>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let _ = pipe.map(|pipe| pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes));
        bytes
    }
    let stderr = child.stderr.take();
    let stderr = std::thread::spawn(|| read(stderr));
    let stdout = read(child.stdout.take());
    Ok(Output { status: child.wait()?, stdout, stderr: stderr.join().unwrap_or_default() })
}

/// A program that runs may be asking for a code at the terminal.
pub fn is_running() -> bool {
    !RUNNING.lock().is_empty()
}

/// A program that is left behind would keep this process's stderr open, and with it a pipeline.
pub fn kill_running() {
    RUNNING.lock().drain(..).for_each(kill_tree);
}

/// A process group of its own would keep a program from asking at the terminal, so its children are looked up.
fn kill_tree(pid: Pid) {
    let children = children_of(pid);
    let _ = kill(pid, Signal::SIGKILL);
    children.into_iter().for_each(kill_tree);
}

/// Empty on a system without `/proc`.
fn children_of(parent: Pid) -> Vec<Pid> {
    let child = |entry: std::fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
        let its_parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse();
        (its_parent == Ok(parent.as_raw())).then(|| Pid::from_raw(pid))
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_prints_without_end_is_cut_off() {
        let output = run(Command::new("yes").stderr(Stdio::piped())).unwrap();
        assert_eq!((output.status.success(), output.stdout.len() as u64), (false, OUTPUT_BYTES_MAX));
    }

    #[test]
    fn a_program_that_hangs_is_killed() {
        let (mut reader, writer) = io::pipe().unwrap();
        let mut command = Command::new("sleep");
        let error = run_within(command.arg("1000").stderr(writer), Duration::from_millis(50)).unwrap_err();
        assert!(error.contains("did not end within"), "{error}");
        drop(command);
        assert_eq!(reader.read(&mut [0]).unwrap(), 0);
    }
}
