//! Who sends a command.

use std::net::IpAddr;

use access::channel::ChannelName;
use access::gate::Standing;
use access::issued::{Hash, hash};

use crate::Refusal;
use crate::command::one_line;

/// Bytes of a browser's secret. A short one could be guessed, and its owner impersonated.
const BROWSER_BYTES: std::ops::RangeInclusive<usize> = 16..=128;

/// A member, or else a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Writer {
    pub(crate) id: u64,
    /// A keyed hash of `id`. Readers get this number instead of `id`.
    pub(crate) alias: u64,
    pub(crate) address: u64,
    pub(crate) standing: Standing,
}

impl Writer {
    /// `browser` is a random text that the page keeps. `address` is an IPv4 address, or the /64 of an IPv6 address.
    /// `secret` is the channel's, and keeps others from testing guesses of a member's `sub` or of an address.
    ///
    /// # Errors
    /// The writer is no member, and has sent no usable secret.
    pub fn new(
        (channel, secret): (&ChannelName, &Hash),
        standing: Standing,
        browser: &str,
        address: IpAddr,
    ) -> Result<Self, Refusal> {
        let digest = |kind: &str, text: &str| {
            let all = hash(&format!("{channel}\n{kind}\n{text}"));
            all.first_chunk().copied().map_or(0, u64::from_be_bytes)
        };
        let id = match &standing.member {
            Some(member) => digest("member", member),
            None if BROWSER_BYTES.contains(&browser.len()) => digest("browser", browser),
            None => {
                let why = "browser: expected a random text of 16 to 128 bytes";
                return Err(Refusal::Invalid(why.to_owned()));
            }
        };
        Ok(Self {
            id,
            alias: access::pass::pseudonym(secret, &format!("writer {id}")),
            address: access::pass::pseudonym(secret, &format!("address {address}")),
            standing,
        })
    }

    /// The ID in lines and blocks.
    pub(crate) fn stored_id(&self) -> String {
        format!("{:016x}", self.id)
    }

    /// The ID that readers see.
    pub(crate) fn public_id(&self) -> String {
        format!("{:016x}", self.alias)
    }

    /// The name of a member: the token's `name`, or else a number. `sub` is often an email address.
    pub(crate) fn verified_name(&self) -> Option<String> {
        self.standing.member.as_ref()?;
        let name = self.standing.name.as_deref();
        let name = name.and_then(|it| one_line("name", it, usize::MAX).ok());
        Some(name.unwrap_or_else(|| format!("#{:06}", self.alias % 1_000_000)))
    }

    /// Members and moderators have proved who they are, so their address does not matter.
    pub(crate) fn address_hash(&self) -> Option<String> {
        let is_known = self.standing.member.is_some() || self.standing.is_moderator;
        (!is_known).then(|| format!("{:016x}", self.address))
    }
}
