//! The key agreement of a session, and the keys derived from it (RFC 7425 §4.5, §4.6).
//!
//! Each end has a static public key in its certificate or sends an ephemeral one. For each
//! direction, they also negotiate whether packets are authenticated and numbered. Known clients
//! announce options that they do not support; [`Wish::Mirror`] works with all of them.

mod component;
mod keys;

use super::identity::{Certificate, Identity};
use super::{Entropy, Group, KeyPair, Verification};
use crate::error::Error;
use crate::limits;
use crate::wire::Writer;
use component::{Component, write_flags, write_group, write_key, write_salt};
pub use component::{Policy, Wish};
pub use keys::SessionKeys;

/// An initiator's state until it has the responder's component. Keys are zeroized on drop.
#[derive(Clone, Debug)]
pub struct Initiation {
    component: Vec<u8>,
    pair: KeyPair,
}

impl Initiation {
    /// Selects the strongest common group up to `strongest`, and creates the initiator's
    /// component.
    ///
    /// # Errors
    /// [`Error::NoCommonGroup`], [`Error::Entropy`], [`Error::NoRoom`].
    pub fn new(
        near: &Identity,
        far: &Certificate<'_>,
        strongest: Group,
        policy: Policy,
        entropy: &mut dyn Entropy,
    ) -> Result<Self, Error> {
        let has = |group: Group| {
            let ours =
                near.static_key(group).is_some() || near.certificate().supports_ephemeral(group);
            let theirs = far.static_key(group).is_some() || far.supports_ephemeral(group);
            group <= strongest && ours && theirs
        };
        let group = Group::ALL.into_iter().find(|group| has(*group));
        let group = group.ok_or(Error::NoCommonGroup)?;
        let mut buffer = [0; limits::COMPONENT_MAX];
        let mut out = Writer::new(&mut buffer);
        let pair = if let Some(pair) = near.static_key(group) {
            write_group(&mut out, group)?;
            write_salt(&mut out, entropy)?;
            pair.clone()
        } else {
            let pair = KeyPair::generate(group, entropy)?;
            write_key(&mut out, &pair)?;
            pair
        };
        let (hmac, sequence) = (policy.hmac.initiator(), policy.sequence.initiator());
        write_flags(&mut out, hmac, sequence, &policy)?;
        Ok(Self {
            component: out.written().to_vec(),
            pair,
        })
    }

    /// The component to send to the responder.
    #[must_use]
    pub fn component(&self) -> &[u8] {
        &self.component
    }

    /// Derives the session's keys from the responder's component.
    ///
    /// # Errors
    /// [`Error::Malformed`], [`Error::NoCommonGroup`] if the responder's key is missing or of
    /// another group, [`Error::WeakPublicKey`].
    pub fn finish(&self, far: &Certificate<'_>, component: &[u8]) -> Result<SessionKeys, Error> {
        let said = Component::parse(component)?;
        let near = Component::parse(&self.component)?;
        let group = self.pair.group();
        let public = match far.static_key(group) {
            Some(key) => key,
            None => ephemeral_of(&said, group)?,
        };
        let secret = self.pair.agree(public)?;
        let (send, receive) = verification(&near, &said);
        let sides = [&self.component, component];
        Ok(SessionKeys::derive(&secret, sides, send, receive))
    }
}

fn ephemeral_of<'a>(said: &Component<'a>, group: Group) -> Result<&'a [u8], Error> {
    match said.ephemeral {
        Some((id, key)) if id == u64::from(group.id()) => Ok(key),
        Some(_) | None => Err(Error::NoCommonGroup),
    }
}

/// The negotiated verification of sent and of received packets.
fn verification(near: &Component<'_>, far: &Component<'_>) -> (Verification, Verification) {
    let direction = |from: &Component<'_>, to: &Component<'_>| Verification {
        hmac_len: from.hmac.does(to.hmac).then_some(from.hmac_len),
        sequence: from.sequence.does(to.sequence),
    };
    (direction(near, far), direction(far, near))
}

/// Returns the group that an initiator selected, which determines the responder's cost, without
/// doing the expensive part.
///
/// # Errors
/// [`Error::Malformed`], [`Error::NoCommonGroup`].
pub fn chosen_group(
    near: &Identity,
    far: &Certificate<'_>,
    component: &[u8],
) -> Result<Group, Error> {
    let said = Component::parse(component)?;
    let id = if far.is_static() {
        said.group
    } else {
        said.ephemeral.map(|(id, _)| id)
    };
    id.and_then(Group::from_id)
        .filter(|group| {
            near.static_key(*group).is_some() || near.certificate().supports_ephemeral(*group)
        })
        .ok_or(Error::NoCommonGroup)
}

/// Creates the responder's component, and derives the session's keys. This is the expensive
/// part of a startup: one or two exponentiations.
///
/// # Errors
/// [`Error::Malformed`], [`Error::NoCommonGroup`], [`Error::WeakPublicKey`],
/// [`Error::Entropy`], [`Error::NoRoom`].
pub fn respond(
    near: &Identity,
    far: &Certificate<'_>,
    component: &[u8],
    policy: &Policy,
    entropy: &mut dyn Entropy,
) -> Result<(Vec<u8>, SessionKeys), Error> {
    let said = Component::parse(component)?;
    let group = chosen_group(near, far, component)?;
    let public = if far.is_static() {
        far.static_key(group).ok_or(Error::NoCommonGroup)?
    } else {
        ephemeral_of(&said, group)?
    };
    // Checked before this end's key is generated, which is expensive, too.
    group.check_public_key(public)?;
    let mut buffer = [0; limits::COMPONENT_MAX];
    let mut out = Writer::new(&mut buffer);
    let hmac = policy.hmac.responder(said.hmac);
    let sequence = policy.sequence.responder(said.sequence);
    write_flags(&mut out, hmac, sequence, policy)?;
    let ephemeral;
    let pair = if let Some(pair) = near.static_key(group) {
        write_salt(&mut out, entropy)?;
        pair
    } else {
        ephemeral = KeyPair::generate(group, entropy)?;
        write_key(&mut out, &ephemeral)?;
        &ephemeral
    };
    let written = out.written();
    let (send, receive) = verification(&Component::parse(written)?, &said);
    let secret = pair.agree(public)?;
    let keys = SessionKeys::derive(&secret, [written, component], send, receive);
    Ok((written.to_vec(), keys))
}

#[cfg(test)]
mod tests;
