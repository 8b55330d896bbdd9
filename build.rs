//! Has the linker keep one copy of functions with the same code, where it can: lld does, which Rust has by default on x86-64 from
//! 1.90 on, and GNU ld refuses the flag.

use std::env::var;
use std::error::Error;
use std::process::Command;

const FOLD: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if var("PROFILE").is_ok_and(|profile| profile == "release") && can_fold().unwrap_or(false) {
        println!("cargo::rustc-link-arg-bins={FOLD}");
    }
}

/// Whether an empty program links with the flag, by the compiler, linker and flags of this build.
fn can_fold() -> Result<bool, Box<dyn Error>> {
    let folder = var("OUT_DIR")?;
    let source = format!("{folder}/empty.rs");
    std::fs::write(&source, "fn main() {}")?;
    let linked = Command::new(var("RUSTC")?)
        .args([&source, "--out-dir", &folder, "--target", &var("TARGET")?])
        .args(var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(var("CARGO_ENCODED_RUSTFLAGS")?.split_terminator('\x1f'))
        .arg(format!("-Clink-arg={FOLD}"))
        .output()?;
    Ok(linked.status.success())
}
