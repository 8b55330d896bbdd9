//! The `klamm` binary: hands its arguments to the library and its verdict to the shell.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: klamm_cli::Allocator = klamm_cli::Allocator;

fn main() -> ExitCode {
    klamm_cli::run(std::env::args_os())
}
