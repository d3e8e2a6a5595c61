//! Turns `cfg(test)` on for the feature `unit-tests`. The crate `chronon-units` explains why.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if cfg!(feature = "unit-tests") {
        println!("cargo::rustc-cfg=test");
    }
}
