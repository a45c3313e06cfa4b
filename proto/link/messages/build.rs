//! Generates the messages with protox, so that no machine needs `protoc`.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let files = std::fs::read_dir("proto/fabric/v1")?.map(|file| file.map(|it| it.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.sort();
    // `bytes(".")`: payloads are `Bytes`, which tonic fills with slices of the receive
    // buffer. With `Vec<u8>` every frame would be copied once more per hop.
    tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .bytes(".")
        .compile_fds(protox::compile(files, ["proto"])?)?;
    Ok(())
}
