//! Stops a build for an unsupported system. Unlike `compile_error!`, it does not wait for any dependency.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let system = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if system != "linux" {
        println!(
            "cargo::error=Tidewater supports Linux only, not {system}; use a Linux virtual machine or container"
        );
    }
}
