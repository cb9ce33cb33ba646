//! Stops the build of `ferry` on a system that it does not support.
//!
//! Cargo first builds what most crates depend on. A check in `ferry-cli` would run after RocksDB
//! is compiled, so that crate turns on a feature of this one instead. Clients never do.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if cfg!(feature = "unsupported-system") {
        println!("cargo::error=Ferry runs only on 64-bit Linux with glibc.");
    }
}
