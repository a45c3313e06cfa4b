//! What an operator's website adds to access control: signed tokens and an authorization webhook.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use parking_lot::Mutex;

use super::peer::program;
use super::{PLAYER, Process, http, ports};

/// The shared secret with which [`token`] signs.
pub const SIGNING_SECRET: &str = "a-secret-of-more-than-thirty-two-characters";

/// A token with these claims, signed by Python.
pub fn token(claims: &str) -> String {
    let script = "import base64, hashlib, hmac, sys
pack = lambda data: base64.urlsafe_b64encode(data).rstrip(b'=')
text = pack(b'{\"alg\":\"HS256\"}') + b'.' + pack(sys.argv[1].encode())
print((text + b'.' + pack(hmac.new(sys.argv[2].encode(), text, hashlib.sha256).digest())).decode())";
    python(script, &[claims, SIGNING_SECRET])
}

/// The output of a Python script.
pub fn python(script: &str, args: &[&str]) -> String {
    let mut python = program("python3", "python3");
    python.args(["-c", script]).args(args);
    let said = Process::spawn("python3", &python)
        .wait(PLAYER)
        .well("python3");
    said.stdout.trim().to_owned()
}

/// A webhook in the nginx-rtmp style that allows the forms with `pass=right`. Returns its URL and the forms.
pub fn webhook() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind(ports::any()).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let forms = Arc::<Mutex<Vec<String>>>::default();
    let kept = forms.clone();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().map_while(Result::ok) {
            let head = http::read_head(&mut socket)
                .unwrap_or_default()
                .to_lowercase();
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut form = String::new();
            let _ = (&socket)
                .take(length.unwrap_or(0))
                .read_to_string(&mut form);
            let status = if form.contains("pass=right") {
                "200 OK"
            } else {
                "403 Forbidden"
            };
            kept.lock().push(form);
            let _ = write!(
                socket,
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
            );
        }
    });
    (url, forms)
}
