//! Stops a build for Windows with one sentence, instead of an error for each Unix call.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!("cargo::error=This project needs Linux or macOS: on Windows, build it in WSL.");
    }
}
