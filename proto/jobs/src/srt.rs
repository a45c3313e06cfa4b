//! The options in the URL of an SRT source. FFmpeg ignores those that it does not know, so a listener with a misspelt
//! passphrase would accept every encoder.

use model::url;

/// Each option, with what is expected of a URL that has probably misspelt it. The messages are constants because an unknown
/// name may be the end of a passphrase that contains `&`.
macro_rules! options {
    ($($name:ident)*) => {
        &[$((
            stringify!($name),
            concat!("only SRT options that FFmpeg knows; did you mean `", stringify!($name), "`?"),
        )),*]
    };
}

/// The options of FFmpeg 5.1 to 8.0.
const OPTIONS: &[(&str, &str)] = options!(
    passphrase connect_timeout enforced_encryption ffs inputbw iptos ipttl ipv6only kmpreannounce kmrefreshrate latency
    linger listen_timeout lossmaxttl maxbw messageapi minversion mode mss nakreport oheadbw payload_size pbkeylen
    peerlatency pkt_size rcvbuf rcvlatency recv_buffer_size send_buffer_size smoother sndbuf snddropdelay srt_streamid
    streamid timeout tlpktdrop transtype tsbpd tsbpddelay
);

const UNKNOWN: &str = "only SRT options that FFmpeg knows, such as mode, passphrase, streamid and latency, and no & in a value";

const MISPLACED: &str =
    "SRT options after one ?, with & between them, such as ?mode=listener&passphrase=…";

/// Checks the login of an SRT URL, and everything after its port.
pub(crate) fn check(login: &str, rest: &str) -> Result<(), &'static str> {
    if !login.is_empty() {
        return Err("no user and password, which SRT does not have: use ?passphrase=…");
    }
    let (path, query) = url::split_query(rest);
    if path.contains('=') {
        return Err(MISPLACED);
    }
    let is_listener = url::values(query, "mode").any(|mode| mode == "listener");
    for (name, value) in url::pairs(query) {
        if !OPTIONS.iter().any(|(known, _)| *known == name) {
            return Err(probable(name));
        }
        let has_other_option = match name {
            "passphrase" if value.is_empty() => return Err("a passphrase that is not empty"),
            "passphrase" => false,
            // A stream ID has a syntax of its own, with `=`.
            "streamid" | "srt_streamid" => is_listener && value.contains("passphrase="),
            _ => value.contains('='),
        };
        if has_other_option {
            return Err(MISPLACED);
        }
    }
    Ok(())
}

fn probable(name: &str) -> &'static str {
    let name = url::decode(name).to_ascii_lowercase();
    let is_credential = ["pass", "pwd", "psk", "secret", "token"]
        .iter()
        .any(|it| name.contains(it));
    let name = match is_credential || name == "key" {
        true => "passphrase",
        false => &name,
    };
    let distances = OPTIONS
        .iter()
        .map(|(known, message)| (strsim::osa_distance(name, known), *message));
    let near = distances.filter(|(distance, _)| *distance <= 2).min();
    near.map_or(UNKNOWN, |(_, message)| message)
}
