//! The requests about keys, and kicks.

use std::net::IpAddr;

use model::Secret;

use super::{invalid, stream, text};
use crate::input::{
    self, KickTarget, OwnSecret, PathQuery, Revocations, Rotation, SecretText, Text,
};
use crate::{ClientId, Error, KeyChange, NewKey, Request, Whom};

/// Bytes of a secret that an operator brings.
const SECRET_MAX: usize = 1024;

pub(crate) fn kick(target: KickTarget) -> Result<Request, Error> {
    let whom = match (
        target.client,
        target.stream,
        target.address,
        target.key,
        target.member,
    ) {
        (Some(Text(client)), None, None, None, None) => Whom::Client(ClientId::parse(&client)?),
        (None, Some(Text(path)), None, None, None) => Whom::Named(stream(&path)?.path()),
        (None, None, Some(Text(network)), None, None) => {
            let address = network.split('/').next().unwrap_or_default();
            if address.parse::<IpAddr>().is_err() {
                return Err(invalid(
                    "address: expected one such as 192.0.2.7 or 10.0.0.0/8",
                ));
            }
            Whom::Named(network)
        }
        (None, None, None, Some(Text(key)), None) => {
            // Such a name would stand for a stream or a network.
            if key.contains('/') || key.parse::<IpAddr>().is_ok() {
                return Err(invalid("key: expected the name of a key"));
            }
            Whom::Named(key)
        }
        (None, None, None, None, Some(Text(member))) => {
            Whom::Named(format!("{}{member}", access::MEMBER_PREFIX))
        }
        _ => {
            return Err(invalid(
                "expected exactly one of client, stream, address, key and member",
            ));
        }
    };
    Ok(Request::Kick(whom, target.seconds.unwrap_or(0).into()))
}

pub(crate) fn issue(key: input::NewKey) -> Result<Request, Error> {
    if key.name.0.contains(':') {
        return Err(invalid("name: expected one without a colon"));
    }
    Ok(Request::ChangeKey(KeyChange::Issue(NewKey {
        name: key.name.0,
        may: key
            .may
            .map_or_else(|| "publish".to_owned(), |may| may.0.join(",")),
        on: text(key.on),
        public: text(key.public),
        seconds: key.seconds.map(u64::from),
        at_once: key
            .at_once
            .map_or(0, |it| it.0.try_into().unwrap_or(u32::MAX)),
        secret: key.key.map(secret).transpose()?,
    })))
}

pub(crate) fn rotate(name: String, rotation: Rotation) -> Result<Request, Error> {
    Ok(Request::ChangeKey(KeyChange::Rotate {
        name: changeable(name)?,
        grace: rotation.grace.unwrap_or(0).into(),
        secret: rotation.key.map(secret).transpose()?,
    }))
}

pub(crate) fn revoke(name: String) -> Result<Request, Error> {
    Ok(Request::ChangeKey(KeyChange::Revoke(changeable(name)?)))
}

pub(crate) fn open(query: PathQuery) -> Request {
    Request::OpenPath(text(query.on))
}

pub(crate) fn revoke_temporary(body: &Revocations) -> Request {
    let secrets = body.secrets.iter();
    let hashes = secrets.map(|SecretText(secret)| access::issued::hash(secret.expose()));
    Request::RevokeTemporary(hashes.collect())
}

fn changeable(name: String) -> Result<String, Error> {
    let why = "this key belongs to a channel, and is changed there";
    match name.contains(':') {
        true => Err(Error::Refused(why.to_owned())),
        false => Ok(name),
    }
}

fn secret(OwnSecret(SecretText(secret)): OwnSecret) -> Result<Secret, Error> {
    let is_special = |c: char| c.is_whitespace() || c.is_control() || "&?=/\\\"%#+".contains(c);
    match secret.expose() {
        text if text.len() > SECRET_MAX => Err(Error::Invalid(format!(
            "a key has at most {SECRET_MAX} bytes"
        ))),
        text if text.contains(is_special) => Err(invalid(
            "a key has no spaces, lines, &, ?, = and /, because clients add it to an address",
        )),
        _ => Ok(secret),
    }
}
