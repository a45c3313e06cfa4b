//! The exchange in which both ends of a connection prove the shared secret. It follows TLS, if any,
//! and precedes HTTP/2, so it protects every service and adds no cost to messages.
//!
//! ```text
//!   client                                       server
//!   GREETING, client nonce             ──▶
//!                                      ◀──       GREETING, whether it has a secret, server nonce
//!   a proof for each of its secrets    ──▶
//!                                      ◀──       whether one is valid, and its own proof
//! ```
//!
//! A proof is the HMAC-SHA256 of the sender's role and both nonces. The nonces prevent replays, and
//! the role prevents reflection. The client proves first, so connecting to a server yields nothing
//! to guess the secret from. Later bytes are not authenticated: an attacker who relays or modifies
//! a live connection is stopped only by TLS.
//!
//! A client without a secret begins with the preface of HTTP/2, which is as long as the greeting.

use std::io;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Io;
use crate::config::Secret;
use crate::limits::{LINK_SECRETS, REFUSED_BYTES};

/// RFC 9113, 3.4.
pub(super) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const GREETING: &[u8; 24] = b"SELVAGE LINK SECRET/1\r\n\0";

const NO: u8 = 0;
const YES: u8 = 1;

type Nonce = [u8; 32];
type Proof = [u8; 32];

/// Why an exchange failed, for the end that reports it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(
        "the other node has no link secret; give all nodes the same link.secret_file, with \
         link.secret_optional until all have it"
    )]
    NoSecret,
    #[error(
        "wrong link secret: the files in link.secret_file of the two nodes have no line in common"
    )]
    Wrong,
    #[error("the origin accepted the link, but did not prove that it knows the link secret")]
    Impostor,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What both ends have contributed to one exchange.
struct Challenge {
    client: Nonce,
    server: Nonce,
}

impl Challenge {
    fn proof(&self, role: &[u8; 6], secret: &Secret) -> Proof {
        let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(secret.expose().as_bytes()) else {
            unreachable!("an HMAC takes keys of every length")
        };
        for part in [&GREETING[..], role, &self.client, &self.server] {
            mac.update(part);
        }
        mac.finalize().into_bytes().into()
    }

    /// The client's proofs. The secrets are repeated to fill the message, which has a fixed size.
    fn offer(&self, secrets: &[Secret]) -> Vec<u8> {
        let secrets = secrets.iter().cycle().take(LINK_SECRETS);
        secrets.flat_map(|it| self.proof(b"client", it)).collect()
    }

    /// The server's proof, if the client has proved one of `secrets`.
    fn answer(&self, secrets: &[Secret], offer: &[u8]) -> Option<Proof> {
        let common = secrets.iter().find(|secret| {
            let expected = self.proof(b"client", secret);
            let mut proofs = offer.chunks(size_of::<Proof>());
            proofs.any(|proof| proof.ct_eq(&expected).into())
        });
        common.map(|secret| self.proof(b"server", secret))
    }

    /// Whether the server has proved one of `secrets`.
    fn is_answered(&self, secrets: &[Secret], answer: &Proof) -> bool {
        let mut expected = secrets.iter().map(|it| self.proof(b"server", it));
        expected.any(|proof| proof.ct_eq(answer).into())
    }
}

/// The client's side.
pub(super) async fn as_client(io: &mut Io, secrets: &[Secret]) -> Result<(), Error> {
    let client = nonce()?;
    send(io, &[GREETING, &client]).await?;
    if receive(io).await? != *GREETING {
        return Err(Error::NoSecret);
    }
    let ([has_secret], server) = (receive(io).await?, receive(io).await?);
    if has_secret != YES {
        return Err(Error::NoSecret);
    }
    let challenge = Challenge { client, server };
    send(io, &[&challenge.offer(secrets)]).await?;
    let ([is_valid], answer) = (receive(io).await?, receive(io).await?);
    if is_valid != YES {
        return Err(Error::Wrong);
    }
    let is_answered = challenge.is_answered(secrets, &answer);
    is_answered.ok_or(Error::Impostor)
}

/// The server's side, after it has read [`GREETING`].
pub(super) async fn as_server(io: &mut Io, secrets: &[Secret]) -> Result<(), Error> {
    let (client, server) = (receive(io).await?, nonce()?);
    send(io, &[GREETING, &[YES], &server]).await?;
    let offer: [u8; LINK_SECRETS * size_of::<Proof>()] = receive(io).await?;
    let Some(answer) = (Challenge { client, server }).answer(secrets, &offer) else {
        send(io, &[&[NO], &Proof::default()]).await?;
        return Err(Error::Wrong);
    };
    Ok(send(io, &[&[YES], &answer]).await?)
}

/// The side of a server without a secret, after it has read [`GREETING`].
pub(super) async fn decline(io: &mut Io) -> io::Result<()> {
    let _: Nonce = receive(io).await?;
    send(io, &[GREETING, &[NO], &Nonce::default()]).await
}

/// Answers the first call of a client that has sent [`PREFACE`] with the gRPC status
/// `UNAUTHENTICATED`, which clients of all releases report. The frames are written here so that a
/// refused peer never reaches the HTTP/2 server and its buffers.
pub(super) async fn refuse_call(io: &mut Io, message: &str) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    const END_STREAM_AND_HEADERS: u8 = 5;
    let frame = |kind: u8, flags: u8, stream: [u8; 4], payload: &[u8]| {
        let [.., high, middle, low] = payload.len().to_be_bytes();
        [&[high, middle, low, kind, flags], &stream[..], payload].concat()
    };
    let mut io = io.take(REFUSED_BYTES);
    let stream = loop {
        let mut head = [0; 9];
        io.read_exact(&mut head).await?;
        let [high, middle, low, kind, _flags, stream @ ..] = head;
        if kind == HEADERS {
            break stream;
        }
        let length = u32::from_be_bytes([0, high, middle, low]);
        tokio::io::copy(&mut (&mut io).take(length.into()), &mut tokio::io::sink()).await?;
    };
    // RFC 7541: `:status: 200` from the static table, then literals with lengths of one byte.
    let mut headers = vec![0x88];
    for (name, value) in [
        ("content-type", "application/grpc"),
        ("grpc-status", "16"),
        ("grpc-message", message),
    ] {
        headers.push(0);
        for text in [name, value] {
            let length = u8::try_from(text.len()).unwrap_or(u8::MAX).min(126);
            headers.push(length);
            headers.extend(text.bytes().take(length.into()));
        }
    }
    let frames = [
        &frame(SETTINGS, 0, [0; 4], &[])[..],
        &frame(HEADERS, END_STREAM_AND_HEADERS, stream, &headers),
        &frame(GOAWAY, 0, [0; 4], &[stream, [0; 4]].concat()),
    ];
    send(io.get_mut(), &frames).await?;
    // Closing with unread bytes would reset the connection, and the client could lose the answer.
    tokio::io::copy(&mut io, &mut tokio::io::sink()).await?;
    Ok(())
}

pub(super) async fn receive<const N: usize>(io: &mut Io) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    io.read_exact(&mut bytes).await?;
    Ok(bytes)
}

async fn send(io: &mut Io, parts: &[&[u8]]) -> io::Result<()> {
    io.write_all(&parts.concat()).await?;
    io.flush().await
}

fn nonce() -> io::Result<Nonce> {
    let mut nonce = Nonce::default();
    let filled = aws_lc_rs::rand::fill(&mut nonce);
    filled.map_err(|_| io::Error::other("the system provides no random bytes"))?;
    Ok(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_holds_only_for_its_secret_role_and_nonces() {
        let [old, new, other] = ["old", "new", "other"].map(Secret::new);
        let challenge = |client, server| Challenge {
            client: [client; 32],
            server: [server; 32],
        };
        let (client, server) = ([old, new.clone()], [other.clone(), new]);
        let offer = challenge(1, 2).offer(&client);
        let answer = challenge(1, 2).answer(&server, &offer).unwrap();
        assert!(challenge(1, 2).is_answered(&client, &answer));

        assert_eq!(challenge(1, 2).answer(&[other], &offer), None);
        assert_eq!(challenge(1, 3).answer(&server, &offer), None);
        assert!(!challenge(3, 2).is_answered(&client, &answer));
        assert_eq!(challenge(1, 2).answer(&server, &answer), None);
        for reflected in offer.chunks(32) {
            assert!(!challenge(1, 2).is_answered(&client, reflected.try_into().unwrap()));
        }
    }
}
