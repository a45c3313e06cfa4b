//! An RTSP server over TCP that sends each case once. It sends in real time, because a client compares the tracks by their arrival.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};

use parking_lot::Mutex;
use selvage_cluster_tests::lab::http::read_head;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};

use super::{aac_config, presented, serve, ticks};
use crate::timeline::cases::{Case, in_real_time};
use crate::timeline::encoder::{Encoder, Sent};

/// The first sequence number, shortly before the wrap.
const FIRST_SEQUENCE: u16 = u16::MAX - 30;

/// A larger NAL unit is sent in fragments.
const PAYLOAD_MAX: usize = 1_200;

/// A track that the client has set up.
struct Track {
    kind: u8,
    url: String,
    channel: u8,
    sequence: u16,
}

/// Serves `rtsp://ADDRESS/NAME`.
pub(super) fn start(cases: Vec<Case>) -> SocketAddr {
    let cases = Mutex::new(cases);
    // The client may close the connection at any time.
    serve(move |socket| drop(converse(socket, &cases)))
}

fn converse(mut socket: TcpStream, cases: &Mutex<Vec<Case>>) -> io::Result<()> {
    let (mut encoder, mut tracks) = (Encoder::default(), Vec::new());
    loop {
        let head = read_head(&mut socket)?;
        let header = |name: &str| {
            let mut lines = head.lines().filter_map(|line| line.split_once(": "));
            let found = lines.find(|it| it.0.eq_ignore_ascii_case(name));
            found.map_or("", |it| it.1)
        };
        let mut words = head.split(' ');
        let (method, url) = words
            .next()
            .zip(words.next())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let last = url.rsplit('/').next().unwrap();
        let (mut status, mut lines, mut body) = ("200 OK", String::new(), String::new());
        match method {
            "DESCRIBE" => match cases.lock().extract_if(.., |it| it.name == last).next() {
                Some(case) => {
                    encoder = case.encoder;
                    lines = format!("Content-Type: application/sdp\r\nContent-Base: {url}/\r\n");
                    body = description(&encoder);
                }
                None => status = "404 Not Found",
            },
            "SETUP" => {
                let (_, channels) = header("Transport").split_once("interleaved=").unwrap();
                tracks.push(Track {
                    kind: last.parse().unwrap(),
                    url: url.to_owned(),
                    channel: channels.split('-').next().unwrap().parse().unwrap(),
                    sequence: FIRST_SEQUENCE,
                });
                lines = format!("Session: 1\r\nTransport: {}\r\n", header("Transport"));
            }
            "PLAY" => lines = format!("Session: 1\r\nRTP-Info: {}\r\n", starts(&encoder, &tracks)),
            _ => {}
        }
        let (number, len) = (header("CSeq"), body.len());
        let response = format!(
            "RTSP/1.0 {status}\r\nCSeq: {number}\r\n{lines}Content-Length: {len}\r\n\r\n{body}"
        );
        socket.write_all(response.as_bytes())?;
        if method == "PLAY" {
            let mut out = tracks.iter().flat_map(|it| it.report(&encoder)).collect();
            let mut wait = in_real_time();
            let frames = encoder.all.iter().filter(|it| it.is_frame());
            let began = frames.clone().next().unwrap().sent;
            for sent in frames {
                wait(&Sent::new(sent.kind, sent.sent - began, Vec::new()));
                let track = tracks.iter_mut().find(|it| it.kind == sent.kind);
                track.unwrap().write(&encoder, sent, &mut out);
                socket.write_all(&std::mem::take(&mut out))?;
            }
            socket.shutdown(Shutdown::Write)?;
            return io::copy(&mut socket, &mut io::sink()).map(drop);
        }
    }
}

/// The payload type and the clock rate of a track.
fn format_of(encoder: &Encoder, kind: u8) -> (u8, i64) {
    match (kind, aac_config(encoder)) {
        (VIDEO, _) => (96, 90_000),
        (_, Some([0x11, _])) => (97, 48_000),
        (_, Some(_)) => (97, 44_100),
        (_, None) => (8, 8_000),
    }
}

fn description(encoder: &Encoder) -> String {
    let mut sdp = "v=0\no=- 0 0 IN IP4 127.0.0.1\ns=Camera\nt=0 0\na=control:*\n".to_owned();
    if let Some([sps, pps]) = encoder.parameter_sets().map(|sets| sets.map(base64)) {
        let format = format!("packetization-mode=1;sprop-parameter-sets={sps},{pps}");
        let track = "m=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000";
        writeln!(sdp, "{track}\na=fmtp:96 {format}\na=control:{VIDEO}").unwrap();
    }
    if let Some(config) = aac_config(encoder).map(u16::from_be_bytes) {
        let (_, rate) = format_of(encoder, AUDIO);
        let track = format!("m=audio 0 RTP/AVP 97\na=rtpmap:97 MPEG4-GENERIC/{rate}/1");
        let format = "streamtype=5;profile-level-id=1;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3";
        writeln!(
            sdp,
            "{track}\na=fmtp:97 {format};config={config:04x}\na=control:{AUDIO}"
        )
        .unwrap();
    } else if encoder.frames(AUDIO).next().is_some() {
        writeln!(
            sdp,
            "m=audio 0 RTP/AVP 8\na=rtpmap:8 PCMA/8000\na=control:{AUDIO}"
        )
        .unwrap();
    }
    sdp.replace('\n', "\r\n")
}

/// The value of `RTP-Info`: the time of each track at the same moment.
fn starts(encoder: &Encoder, tracks: &[Track]) -> String {
    let each = tracks.iter().map(|track| {
        let time = track.start(encoder);
        format!("url={};seq={FIRST_SEQUENCE};rtptime={time}", track.url)
    });
    each.collect::<Vec<_>>().join(",")
}

impl Track {
    /// The RTP timestamp at the beginning of the session.
    fn start(&self, encoder: &Encoder) -> u32 {
        let frames = encoder.all.iter().filter(|it| it.is_frame());
        let zero = frames.min_by_key(|it| it.due).unwrap().stamped;
        let time = ticks(zero, format_of(encoder, self.kind).1);
        u32::try_from(time.rem_euclid(1 << 32)).unwrap()
    }

    /// A sender report for that moment.
    fn report(&self, encoder: &Encoder) -> Vec<u8> {
        let head = [
            b'$',
            self.channel + 1,
            0,
            28,
            0x80,
            200,
            0,
            6,
            0,
            0,
            0,
            self.kind,
        ];
        let ntp = (4_000_000_000_u64 << 32).to_be_bytes();
        [&head[..], &ntp, &self.start(encoder).to_be_bytes(), &[0; 8]].concat()
    }

    fn write(&mut self, encoder: &Encoder, sent: &Sent, out: &mut Vec<u8>) {
        let (payload_type, rate) = format_of(encoder, self.kind);
        let payloads = match payload_type {
            96 => sent.units().into_iter().flat_map(fragments).collect(),
            97 => {
                let size = u16::try_from((sent.body.len() - 2) << 3).unwrap();
                vec![[&[0, 16], &size.to_be_bytes(), &sent.body[2..]].concat()]
            }
            _ => vec![sent.body[1..].to_vec()],
        };
        for (index, payload) in payloads.iter().enumerate() {
            let is_last = index + 1 == payloads.len() && !sent.lacks_picture();
            out.extend([b'$', self.channel]);
            out.extend(u16::try_from(payload.len() + 12).unwrap().to_be_bytes());
            out.extend([0x80, u8::from(is_last) << 7 | payload_type]);
            out.extend(self.sequence.to_be_bytes());
            out.extend(&ticks(presented(sent), rate).to_be_bytes()[4..]);
            out.extend([0, 0, 0, self.kind].iter().chain(payload));
            self.sequence = self.sequence.wrapping_add(1);
        }
    }
}

/// A NAL unit as itself, or as FU-A (RFC 6184, 5.8).
fn fragments(unit: &[u8]) -> Vec<Vec<u8>> {
    if unit.len() <= PAYLOAD_MAX {
        return vec![unit.to_vec()];
    }
    let chunks = unit[1..].chunks(PAYLOAD_MAX / 2);
    let count = chunks.len();
    let each = chunks.enumerate().map(|(index, chunk)| {
        let ends = u8::from(index == 0) << 7 | u8::from(index + 1 == count) << 6;
        [&[unit[0] & 0xe0 | 28, ends | unit[0] & 31], chunk].concat()
    });
    each.collect()
}

fn base64(data: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = data.chunks(3).flat_map(|chunk| {
        let bits = (0..3).fold(0, |all, at| {
            all << 8 | usize::from(*chunk.get(at).unwrap_or(&0))
        });
        (0..4).map(move |at| match at <= chunk.len() {
            true => char::from(DIGITS[bits >> (18 - 6 * at) & 63]),
            false => '=',
        })
    });
    digits.collect()
}
