//! The steps of `cargo xtask test` that cross-compile for macOS, Windows and ARM64.
//!
//! They run on x86-64 Linux, with the toolchain in `$CROSS_RUST`, which has the standard libraries
//! of those platforms. No step compiles RocksDB.

use anyhow::{Result, ensure};
use xshell::{Cmd, Shell, cmd};

use crate::cargo;

/// The crates without I/O, which compile for every platform.
const PURE_CRATES: [&str; 4] = [
    "--package=node-tables",
    "--package=snapshot-format",
    "--package=snapshot-tools",
    "--package=snapshot-trust",
];

fn cross_cargo<'a>(sh: &'a Shell, task: &str, target: &str) -> Result<Cmd<'a>> {
    let bin = sh.var("CROSS_RUST")? + "/bin";
    let directory = cargo::metadata(sh)?.target_directory.join("cross");
    let cargo = cmd!(sh, "{bin}/cargo {task} --locked --target {target}")
        .env("CARGO_TARGET_DIR", &directory)
        .env("RUSTC", bin + "/rustc")
        // conda-forge's toolchain expects its own linker.
        .env("CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER", "cc")
        // With these set, the build scripts assume prebuilt libraries, and compile no C++.
        .env("ROCKSDB_LIB_DIR", &directory)
        .env("SNAPPY_LIB_DIR", &directory);
    Ok(cargo)
}

/// `cargo check` for a target whose SDK is not available.
fn type_check<'a>(sh: &'a Shell, target: &str) -> Result<Cmd<'a>> {
    // This fake C compiler writes empty object files.
    let compiler = sh.current_dir().join("xtask/empty-cc");
    let check = cross_cargo(sh, "check", target)?
        .env("TARGET_CC", compiler)
        .env("TARGET_AR", "ar")
        // RocksDB's C interface needs only the headers that come with libclang.
        .env("BINDGEN_EXTRA_CLANG_ARGS", clang_arguments(sh)?);
    Ok(check)
}

fn clang_arguments(sh: &Shell) -> Result<String> {
    let find = "ls -d /usr/lib/llvm-*/lib/clang/*/include | tail -n 1";
    let headers = cmd!(sh, "sh -c {find}").read()?;
    ensure!(
        !headers.is_empty(),
        "libclang's headers are not in /usr/lib"
    );
    Ok(format!("-ffreestanding -isystem {headers}"))
}

pub(super) fn check_macos(sh: &Shell) -> Result<()> {
    let check = type_check(sh, "aarch64-apple-darwin")?;
    Ok(check
        .args(["--workspace", "--all-targets", "--keep-going"])
        .run()?)
}

/// Checks that [`PURE_CRATES`] compile for Windows, and that a crate with I/O fails with a message
/// that recommends WSL.
pub(super) fn check_windows(sh: &Shell) -> Result<()> {
    let check = || type_check(sh, "x86_64-pc-windows-msvc");
    // The assembly code of BLAKE3 and of the signature library needs Microsoft's assembler.
    let without_assembly = ["--no-default-features", "--features=blake3/pure"];
    check()?.args(PURE_CRATES).args(without_assembly).run()?;

    let errors = check()?
        .arg("--package=rocksdb-logs")
        .ignore_status()
        .read_stderr()?;
    let has_other_errors = errors.contains("error[E");
    let is_explained = errors.contains("WSL") && !has_other_errors;
    ensure!(is_explained, "the build must point to WSL:\n{errors}");
    Ok(())
}

/// Runs the golden vectors and the blob ID vectors on an emulated ARM64 CPU.
pub(super) fn test_arm64(sh: &Shell) -> Result<()> {
    let output = cross_cargo(sh, "test", "aarch64-unknown-linux-gnu")?
        .args(["--package=snapshot-format", "--test=it"])
        .args(["--package=snapshot-trust", "--test=blob_id"])
        .arg("--no-default-features")
        // Optimizing these tests takes longer than running them.
        .arg("--config=profile.dev.package.snapshot-format.opt-level=0")
        .arg("--config=profile.dev.package.zstd-sys.opt-level=0")
        .args(["--", "golden::", "vectors::"])
        .env(
            "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER",
            "aarch64-linux-gnu-gcc",
        )
        .env(
            "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER",
            "qemu-aarch64",
        )
        .env("QEMU_LD_PREFIX", "/usr/aarch64-linux-gnu")
        .ignore_status()
        .read()?;

    crate::print::line(&output);
    let both_pass = output.matches("test result: ok.").count() == 2;
    // A test binary also reports success if the filter matches no test.
    let has_empty_run = output.contains(" 0 passed;");
    ensure!(both_pass && !has_empty_run, "the vectors did not pass");
    Ok(())
}
