//! How the program is linked.

use std::process::Command;

#[test]
fn the_table_of_imported_functions_is_read_only() {
    let output = Command::new("readelf")
        .args(["--dynamic", "--segments", env!("CARGO_BIN_EXE_selvage")])
        .output()
        .expect("readelf is part of binutils");
    let headers = String::from_utf8(output.stdout).unwrap();
    for needed in ["GNU_RELRO", "BIND_NOW"] {
        assert!(headers.contains(needed), "no {needed} in {headers}");
    }
}
