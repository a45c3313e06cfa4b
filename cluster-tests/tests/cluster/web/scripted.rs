//! Runs the tests in `client/web/tests`, which give the JavaScript client scripted edges.

use std::path::Path;

use selvage_cluster_tests::lab::peer::program;

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn the_javascript_client_passes_its_tests() {
        let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/web");
        let mut node = program("node", "nodejs");
        node.args(["--test", "--test-reporter=tap"])
            .current_dir(package);
        let done = node.output().expect("node starts");
        let said = String::from_utf8_lossy(&done.stdout);
        assert!(
            done.status.success() && !said.contains("# pass 0"),
            "{said}"
        );
    }
}
