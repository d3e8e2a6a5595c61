//! Compiles the library that `exec` preloads into programs, and turns `cfg(test)` on for the feature
//! `unit-tests`. Without those features it does nothing.

fn main() {
    println!("cargo::rerun-if-changed=exec/preload/library.rs");
    if cfg!(feature = "unit-tests") {
        println!("cargo::rustc-cfg=test");
    }
    #[cfg(feature = "exec")]
    compile_library();
}

/// Cargo cannot embed a shared library of another package, so this runs the compiler itself.
#[cfg(feature = "exec")]
fn compile_library() {
    use std::env::{var, var_os};

    let setting = |name| var(name).expect("cargo sets this variable");
    if setting("CARGO_CFG_TARGET_OS") != "linux" || setting("CARGO_CFG_TARGET_POINTER_WIDTH") != "64" {
        return;
    }
    // Under `cargo clippy` the wrapper is Clippy, which then lints the library too.
    let wrapper = var_os("RUSTC_WORKSPACE_WRAPPER").filter(|wrapper| !wrapper.is_empty());
    let mut words = wrapper.into_iter().chain(var_os("RUSTC"));
    let status = std::process::Command::new(words.next().expect("cargo sets RUSTC"))
        .args(words)
        .args(["exec/preload/library.rs", "--edition=2024", "--crate-type=cdylib", "--crate-name=preload"])
        .args(["-Copt-level=s", "-Clto", "-Cpanic=abort", "-Cstrip=symbols"])
        // The library links no C library. It uses the one that the program has loaded.
        .args(["-Ctarget-feature=-crt-static", "-Clink-arg=-nostartfiles"])
        .args(var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(["--target", &setting("TARGET"), "--out-dir", &setting("OUT_DIR")])
        .status()
        .expect("the compiler starts");
    assert!(status.success(), "exec/preload/library.rs does not compile");
}
