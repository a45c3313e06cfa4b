//! Generates the clients and servers of the services. Their messages are in the crate `messages`.

use std::error::Error;

const CONTRACT: &str = "../messages/proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={CONTRACT}");
    let files = std::fs::read_dir(format!("{CONTRACT}/fabric/v1"))?;
    let mut files: Vec<_> = files
        .map(|file| file.map(|it| it.path()))
        .collect::<Result<_, _>>()?;
    files.sort();
    tonic_prost_build::configure()
        .extern_path(".selvage.fabric.v1", "::messages::v1")
        .compile_fds(protox::compile(files, [CONTRACT])?)?;
    Ok(())
}
