//! Links the binary of the `dev` profile at a fixed address. As a position-independent one it has half a million relocations,
//! which every start would apply, and the tests start it many thousand times.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
