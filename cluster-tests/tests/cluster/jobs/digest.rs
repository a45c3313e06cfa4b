//! An HTTP source that demands digest authentication.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, ports, until};

use super::pull::{play, pull, until_video};

/// Serves one file to the user `amy`, and checks the answer with Python's own parser.
const SERVER: &str = r#"
import hashlib, http.server, sys, urllib.request as parser
md5 = lambda *parts: hashlib.md5(":".join(parts).encode()).hexdigest()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        scheme, _, rest = self.headers.get("Authorization", "").partition(" ")
        said = parser.parse_keqv_list(parser.parse_http_list(rest)) if scheme == "Digest" else {}
        login = md5("amy", "cam", "p@ss/w:rd")
        if not said or said["response"] != md5(login, "n1", said["nc"], said["cnonce"], "auth", md5("GET", self.path)):
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Digest realm="cam", nonce="n1", qop="auth"')
            return self.end_headers()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(open(sys.argv[3], "rb").read())
server = http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler)
print("listening", flush=True)
server.serve_forever()
"#;

#[test]
fn a_pull_answers_a_digest_challenge_and_a_wrong_password_is_refused() {
    let (addr, mut python) = (ports::free(1)[0], program("python3", "python3"));
    python
        .args([
            "-c",
            SERVER,
            &addr.ip().to_string(),
            &addr.port().to_string(),
        ])
        .arg(Fixture::H264.path());
    let server = Process::spawn("python3", &python);
    until("the server listens", SOON, || !server.stdout().is_empty());
    let rule = |name: &str, password| {
        pull(
            name,
            &format!("live/{name}"),
            &format!("http://amy:{password}@{addr}/a.flv?b=1"),
            "",
        )
    };
    let site = Cluster::plan(1, 1)
        .start_with(&[rule("right", "p%40ss%2Fw:rd"), rule("wrong", "other")].concat());
    until_video(&mut play(&site, 0, "right"));
    site.until_error("wrong", "refused");
}
