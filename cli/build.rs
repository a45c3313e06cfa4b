//! Packs the relocations of a release build, which saves 2 MB of the file and of each process. That needs glibc 2.36.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

const OPTION: &str = "-Wl,-z,pack-relative-relocs";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let is_wanted = variable("CARGO_CFG_TARGET_OS") == "linux" && variable("PROFILE") == "release";
    if is_wanted && is_supported(OPTION)? {
        println!("cargo::rustc-link-arg-bins={OPTION}");
    }
    Ok(())
}

/// Whether an empty program links with this option, and then runs on this machine.
fn is_supported(option: &str) -> io::Result<bool> {
    let program = PathBuf::from(variable("OUT_DIR")).join("probe");
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}")?;
    let mut rustc = Command::new(variable("RUSTC"));
    rustc
        .args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .arg(format!("--target={}", variable("TARGET")))
        .arg(format!("-Clink-arg={option}"))
        .arg("-o")
        .args([&program, &source]);
    let succeeds = |mut command: Command| command.output().is_ok_and(|it| it.status.success());
    Ok(succeeds(rustc) && succeeds(Command::new(program)))
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
