//! Peer IDs.

use std::str::FromStr;

/// A peer's ID: the SHA-256 of its certificate (`NetConnection.nearID`, `farID`), written as 64
/// hexadecimal digits.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display, derive_more::Debug,
)]
#[display("{}", hex::encode(_0))]
#[debug("{self}")]
pub struct PeerId(pub [u8; 32]);

/// The text is not a [`PeerId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a peer's ID has 64 hexadecimal digits")]
pub struct NotAPeerId;

impl FromStr for PeerId {
    type Err = NotAPeerId;

    fn from_str(text: &str) -> Result<Self, NotAPeerId> {
        hex::FromHex::from_hex(text)
            .map(Self)
            .map_err(|_| NotAPeerId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_parsed_from_its_display_and_from_nothing_else() {
        let mut id = PeerId([0xa5; 32]);
        id.0[0] = 0x0f;
        let text = id.to_string();
        assert_eq!(text.len(), 64);
        assert!(text.starts_with("0fa5"));
        assert_eq!(text.parse(), Ok(id));
        assert_eq!(text.to_uppercase().parse(), Ok(id));
        for wrong in ["", &text[1..], &text.replace("0f", "+f"), &"ä".repeat(32)] {
            assert_eq!(wrong.parse::<PeerId>(), Err(NotAPeerId));
        }
    }
}
