//! Chooses the linker's options for the program. See "Code layout" in docs/development.md.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    if variable("CARGO_CFG_TARGET_OS") != "linux" {
        return Ok(());
    }
    // `relro-level=partial` in .cargo/config.toml would leave the table of imported functions writable.
    println!("cargo::rustc-link-arg-bins=-Wl,-z,now");
    if variable("PROFILE") != "release" {
        return Ok(());
    }
    println!("cargo::rerun-if-changed=layout");
    let layout = format!("{}/layout", variable("CARGO_MANIFEST_DIR"));
    for option in [
        // The linker script needs lld or GNU ld.
        &format!("-T{layout}/groups.ld"),
        // Only lld reads an order file.
        &format!("-Wl,--symbol-ordering-file={layout}/order.txt,--no-warn-symbol-ordering"),
        // Packed relocations save 2 MB of the file and of each process, and need glibc 2.36.
        "-Wl,-z,pack-relative-relocs",
    ] {
        if is_supported(option)? {
            println!("cargo::rustc-link-arg-bins={option}");
        } else {
            println!("cargo::warning=linking without the optimization {option}");
        }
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
