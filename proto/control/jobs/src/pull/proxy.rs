//! Stands between FFmpeg and an RTSP camera.
//!
//! FFmpeg follows every redirect and takes the password along, and release 5.1 cannot check the certificate of an `rtsps`
//! source. So FFmpeg gets only a URL on the loopback, with a made-up login, and the worker connects to the camera. [`Proxy`]
//! puts the real URL and login into the requests, and keeps redirects from FFmpeg.

use std::net::SocketAddr;

use model::StreamKey;
use model::url::{Url, decode};

use crate::endpoint::Endpoint;

/// Bytes of a message, with its body.
const MESSAGE_BYTES_MAX: usize = 128 * 1024;

/// Why the connection must end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The camera redirects to this `Location`, which may have secrets.
    Redirect(String),
    /// A message is too long, or has no valid status.
    Malformed,
    /// The client does not know the token, so it is another process of the machine.
    Stranger,
}

/// One connection. See the [module](self).
pub struct Proxy {
    /// FFmpeg's URL, without the login.
    local: String,
    /// The camera's URL, without the login.
    remote: String,
    /// The user and the password.
    login: Option<(String, String)>,
    stage: Stage,
    status: u16,
    from_ffmpeg: Vec<u8>,
    from_camera: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    AwaitingToken,
    Preparing,
    AwaitingPlay,
    /// FFmpeg follows no redirect any more, so the camera's bytes pass as they are.
    Playing,
}

/// A request or a response. An interleaved packet has no lines.
#[derive(Default)]
struct Message {
    /// Without `Content-Length`.
    lines: Vec<String>,
    body: Vec<u8>,
}

impl Proxy {
    /// `listener` is the address to which FFmpeg connects, and `token` is random.
    #[must_use]
    pub fn new(camera: &Endpoint, stream: &StreamKey, listener: SocketAddr, token: u128) -> Self {
        let whole = camera.url(stream);
        let parts = Url::parse(&whole).unwrap_or_default();
        // FFmpeg adds a slash before the name of a track unless the URL ends with one.
        let slash = if parts.rest.ends_with('/') { "/" } else { "" };
        let login = parts.login.map(|it| it.split_once(':').unwrap_or((it, "")));
        Self {
            local: format!("rtsp://{listener}/{token:032x}{slash}"),
            remote: format!("{}://{}{}", parts.scheme, camera.host, parts.rest),
            login: login.map(|(user, password)| (decode(user).into(), decode(password).into())),
            stage: Stage::AwaitingToken,
            status: 0,
            from_ffmpeg: Vec::new(),
            from_camera: Vec::new(),
        }
    }

    /// The URL for FFmpeg.
    #[must_use]
    pub fn url(&self) -> String {
        match self.login {
            Some(_) => self.local.replacen("//", "//u:p@", 1),
            None => self.local.clone(),
        }
    }

    /// Whether the camera has accepted `PLAY`.
    #[must_use]
    pub fn is_playing(&self) -> bool {
        self.stage == Stage::Playing
    }

    /// The status of the camera's last response before that, if it was an error.
    #[must_use]
    pub fn refusal(&self) -> Option<u16> {
        Some(self.status).filter(|it| *it >= 400)
    }

    /// Takes bytes of FFmpeg, and appends those for the camera to `out`.
    ///
    /// # Errors
    /// The connection must end.
    pub fn handle_ffmpeg(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Stop> {
        self.from_ffmpeg.extend_from_slice(bytes);
        while let Some(mut message) = Message::take(&mut self.from_ffmpeg)? {
            let first = message.lines.first().cloned().unwrap_or_default();
            if self.stage == Stage::AwaitingToken {
                first.find(&self.local).ok_or(Stop::Stranger)?;
                self.stage = Stage::Preparing;
            }
            let first = first.replacen(&self.local, &self.remote, 1);
            let (method, rest) = first.split_once(' ').unwrap_or_default();
            let uri = rest.rsplit_once(' ').unwrap_or_default().0;
            if method == "PLAY" && self.stage == Stage::Preparing {
                self.stage = Stage::AwaitingPlay;
            }
            for (index, line) in message.lines.iter_mut().enumerate() {
                if index == 0 {
                    line.clone_from(&first);
                } else if let Some((user, password)) = &self.login
                    && let Some(made_up) = value(line, "authorization")
                {
                    let real = access::login::authorization(made_up, (user, password), method, uri);
                    *line = format!("Authorization: {}", real.replace(char::is_control, ""));
                }
            }
            message.write(out);
        }
        Ok(())
    }

    /// Takes bytes of the camera, and appends those for FFmpeg to `out`.
    ///
    /// # Errors
    /// The connection must end.
    pub fn handle_camera(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Stop> {
        self.from_camera.extend_from_slice(bytes);
        while !self.is_playing() {
            let Some(mut message) = Message::take(&mut self.from_camera)? else {
                return Ok(());
            };
            if let Some(first) = message.lines.first_mut()
                && first.starts_with("RTSP/")
            {
                let status = first.split_ascii_whitespace().nth(1);
                self.status = (status.and_then(|it| it.parse().ok())).ok_or(Stop::Malformed)?;
                *first = format!("RTSP/1.0 {}", self.status);
                if (300..400).contains(&self.status) {
                    let location = message.lines.iter().find_map(|it| value(it, "location"));
                    return Err(Stop::Redirect(location.unwrap_or_default().to_owned()));
                }
                if self.status == 200 && self.stage == Stage::AwaitingPlay {
                    self.stage = Stage::Playing;
                }
            }
            message.write(out);
        }
        out.append(&mut self.from_camera);
        Ok(())
    }
}

impl Message {
    /// Removes the first message from `buffer` if it is complete. The message keeps nothing that FFmpeg could read in another
    /// way, since a camera could otherwise hide a redirect in a body.
    fn take(buffer: &mut Vec<u8>) -> Result<Option<Self>, Stop> {
        let blank = buffer.iter().take_while(|it| b"\r\n".contains(it)).count();
        buffer.drain(..blank);
        let mut message = Self::default();
        let body = match buffer[..] {
            [b'$', _, high, low, ..] => Some(0..4 + usize::from(u16::from_be_bytes([high, low]))),
            [b'$', ..] => None,
            _ => message.read_head(buffer),
        };
        if body.as_ref().map_or(buffer.len(), |it| it.end) > MESSAGE_BYTES_MAX {
            return Err(Stop::Malformed);
        }
        let Some(body) = body.filter(|it| it.end <= buffer.len()) else {
            return Ok(None);
        };
        message.body = buffer.drain(..body.end).skip(body.start).collect();
        // Without a head, a body would be read as the next message.
        match message.lines.is_empty() && body.start > 0 {
            true => Err(Stop::Malformed),
            false => Ok(Some(message)),
        }
    }

    /// Returns the place of the body, if the head is complete.
    fn read_head(&mut self, bytes: &[u8]) -> Option<std::ops::Range<usize>> {
        let (mut read, mut len) = (0, 0);
        for line in bytes.split_inclusive(|it| *it == b'\n') {
            read += line.len();
            let line = String::from_utf8_lossy(line.strip_suffix(b"\n")?).replace('\t', " ");
            match line.replace(char::is_control, "").trim() {
                "" => return Some(read..read.saturating_add(len)),
                // FFmpeg would skip a packet here.
                line if line.starts_with('$') => {}
                line => match value(line, "content-length") {
                    Some(text) => {
                        let digits = text.split(|it: char| !it.is_ascii_digit()).next();
                        len = digits.and_then(|it| it.parse().ok()).unwrap_or(0);
                    }
                    None => self.lines.push(line.to_owned()),
                },
            }
        }
        None
    }

    fn write(mut self, out: &mut Vec<u8>) {
        if !self.lines.is_empty() {
            if !self.body.is_empty() {
                (self.lines).push(format!("Content-Length: {}", self.body.len()));
            }
            out.extend_from_slice((self.lines.join("\r\n") + "\r\n\r\n").as_bytes());
        }
        out.append(&mut self.body);
    }
}

/// The value of a header line with this name.
fn value<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (own, value) = line.split_once(':')?;
    own.eq_ignore_ascii_case(name).then_some(value.trim())
}
