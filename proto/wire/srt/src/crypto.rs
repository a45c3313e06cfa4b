//! Encryption: payloads with AES-CTR, and their keys wrapped with a key that is derived from the passphrase.
//!
//! Each direction has an even and an odd key. The sender announces the next key while it still uses the other one.

use std::time::{Duration, Instant};

use aes::cipher::consts::U16;
use aes::cipher::{BlockCipherEncrypt, InnerIvInit as _, KeyInit, StreamCipherCore as _};
use aes::{Aes128Enc, Aes192Enc, Aes256Enc};
use aes_kw::{KwAes128, KwAes192, KwAes256};
use hmac::{Hmac, Mac as _};
use model::Secret;
use sha1::Sha1;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use crate::packet::sequence;
use crate::{Reason, Seed};

const ROUNDS: u32 = 2048;

/// The bytes that RFC 3394 adds to wrapped keys.
const WRAP: usize = 8;

/// The beginning of key material: version 1, type 2, and the signature.
const SIGNATURE: [u8; 3] = [0x12, 0x20, 0x29];
const AES_CTR: u8 = 2;

/// A new salt costs a key derivation, so a connected peer gets one at most this often.
const DERIVE_EVERY: Duration = Duration::from_secs(1);

type Salt = [u8; 16];
type KeyBytes = Zeroizing<Vec<u8>>;

/// A passphrase of a valid length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passphrase(Secret);

/// A passphrase is too short or too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an SRT passphrase has 10 to 80 bytes")]
pub struct BadPassphrase;

impl Passphrase {
    /// # Errors
    /// libsrt would refuse the length.
    pub fn new(secret: Secret) -> Result<Self, BadPassphrase> {
        let is_valid = (10..=80).contains(&secret.expose().len());
        is_valid.then_some(Self(secret)).ok_or(BadPassphrase)
    }
}

/// The length of AES keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are the ciphers")]
pub enum KeyLength {
    #[default]
    Aes128 = 16,
    Aes192 = 24,
    Aes256 = 32,
}

impl KeyLength {
    /// The length with 16, 24 or 32 bytes.
    #[must_use]
    pub fn of_bytes(bytes: usize) -> Option<Self> {
        let all = [Self::Aes128, Self::Aes192, Self::Aes256];
        all.into_iter().find(|it| *it as usize == bytes)
    }

    /// The encryption field of a handshake.
    pub(crate) const fn field(self) -> u16 {
        self as u16 / 8
    }
}

/// A keyed hash of `parts`.
pub(crate) fn digest(seed: &Seed, parts: &[&[u8]]) -> [u8; 20] {
    let mut key = Zeroizing::new([0; 64]);
    key[..seed.len()].copy_from_slice(seed);
    let mut mac = <Hmac<Sha1> as KeyInit>::new(&(*key).into());
    for part in parts {
        mac.update(part);
    }
    mac.finalize().into_bytes().into()
}

/// Unpredictable bytes from a seed.
pub(crate) struct Random {
    seed: Zeroizing<Seed>,
    drawn: u64,
}

impl Random {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            seed: Zeroizing::new(seed),
            drawn: 0,
        }
    }

    fn fill(&mut self, out: &mut [u8]) {
        for chunk in out.chunks_mut(20) {
            self.drawn += 1;
            let block = Zeroizing::new(digest(&self.seed, &[&self.drawn.to_be_bytes()]));
            chunk.copy_from_slice(&block[..chunk.len()]);
        }
    }

    /// An independent generator.
    pub(crate) fn fork(&mut self) -> Self {
        let mut other = Self::new(Seed::default());
        self.fill(&mut *other.seed);
        other
    }

    pub(crate) fn word(&mut self) -> u32 {
        let mut bytes = [0; 4];
        self.fill(&mut bytes);
        u32::from_be_bytes(bytes)
    }

    /// Socket IDs are not 0, and have 30 bits: libsrt takes the next bit for the mark of a group.
    pub(crate) fn socket_id(&mut self) -> u32 {
        (self.word() >> 2).max(1)
    }
}

#[derive(Clone)]
enum Cipher {
    Aes128(Box<Aes128Enc>),
    Aes192(Box<Aes192Enc>),
    Aes256(Box<Aes256Enc>),
}

/// A key for payloads.
#[derive(Clone)]
struct Key {
    bytes: KeyBytes,
    salt: Salt,
    cipher: Cipher,
}

impl Key {
    fn new(bytes: &[u8], salt: Salt) -> Option<Self> {
        let cipher = match KeyLength::of_bytes(bytes.len())? {
            KeyLength::Aes128 => Cipher::Aes128(Aes128Enc::new_from_slice(bytes).ok()?.into()),
            KeyLength::Aes192 => Cipher::Aes192(Aes192Enc::new_from_slice(bytes).ok()?.into()),
            KeyLength::Aes256 => Cipher::Aes256(Aes256Enc::new_from_slice(bytes).ok()?.into()),
        };
        Some(Self {
            bytes: Zeroizing::new(bytes.to_vec()),
            salt,
            cipher,
        })
    }

    fn is(&self, other: &Self) -> bool {
        self.salt == other.salt && bool::from(self.bytes.ct_eq(&other.bytes))
    }

    /// Encrypts or decrypts the payload of the packet with this index.
    fn apply(&self, index: u64, payload: &mut [u8]) {
        fn run(cipher: &impl BlockCipherEncrypt<BlockSize = U16>, counter: u128, data: &mut [u8]) {
            let counter = counter.to_be_bytes().into();
            ctr::CtrCore::<_, ctr::flavors::Ctr128BE>::inner_iv_init(cipher, &counter)
                .apply_keystream_partial(data.into());
        }
        let counter = (u128::from_be_bytes(self.salt) >> 16 ^ u128::from(sequence(index))) << 16;
        match &self.cipher {
            Cipher::Aes128(cipher) => run(&**cipher, counter, payload),
            Cipher::Aes192(cipher) => run(&**cipher, counter, payload),
            Cipher::Aes256(cipher) => run(&**cipher, counter, payload),
        }
    }
}

/// The even and the odd key.
type Pair = [Option<Key>; 2];

/// A message with wrapped keys.
struct Material<'a> {
    /// Bit 0: it has the even key. Bit 1: it has the odd key.
    which: u8,
    length: KeyLength,
    salt: Salt,
    wrapped: &'a [u8],
}

impl<'a> Material<'a> {
    fn parse(message: &'a [u8]) -> Result<Self, Reason> {
        let (head, rest) = message.split_first_chunk::<16>().ok_or(Reason::ROGUE)?;
        let (salt, wrapped) = rest.split_first_chunk().ok_or(Reason::ROGUE)?;
        let length = KeyLength::of_bytes(4 * usize::from(head[15])).ok_or(Reason::ROGUE)?;
        let which = head[3] & 3;
        let size = which.count_ones() as usize * length as usize + WRAP;
        if head[..3] != SIGNATURE || head[14] != 4 || which == 0 || wrapped.len() != size {
            return Err(Reason::ROGUE);
        }
        if head[8] != AES_CTR {
            return Err(Reason::CIPHER);
        }
        Ok(Self {
            which,
            length,
            salt: *salt,
            wrapped,
        })
    }
}

/// The key that wraps the keys for payloads.
#[derive(Clone)]
struct Wrapper {
    key: KeyBytes,
    length: KeyLength,
    salt: Salt,
}

/// Evaluates `$body` with the AES key wrap of `$wrapper`. The result is `None` if that fails.
macro_rules! with_key_wrap {
    ($wrapper:expr, |$it:ident| $body:expr) => {
        match $wrapper.length {
            KeyLength::Aes128 => KwAes128::new_from_slice(&$wrapper.key).map(|$it| $body.is_ok()),
            KeyLength::Aes192 => KwAes192::new_from_slice(&$wrapper.key).map(|$it| $body.is_ok()),
            KeyLength::Aes256 => KwAes256::new_from_slice(&$wrapper.key).map(|$it| $body.is_ok()),
        }
        .ok()
        .filter(|is_done| *is_done)
    };
}

impl Wrapper {
    fn derive(passphrase: &Passphrase, salt: Salt, length: KeyLength) -> Self {
        let mut key = Zeroizing::new(vec![0; length as usize]);
        let phrase = passphrase.0.expose().as_bytes();
        pbkdf2::pbkdf2_hmac::<Sha1>(phrase, &salt[8..], ROUNDS, &mut key);
        Self { key, length, salt }
    }

    fn new_key(&self, random: &mut Random) -> Option<Key> {
        let mut bytes = Zeroizing::new(vec![0; self.length as usize]);
        random.fill(&mut bytes);
        Key::new(&bytes, self.salt)
    }

    /// The key material for `keys`.
    fn wrap(&self, keys: &Pair) -> Option<Vec<u8>> {
        let mut plain = Zeroizing::new(Vec::with_capacity(64));
        for key in keys.iter().flatten() {
            plain.extend_from_slice(&key.bytes);
        }
        let mut wrapped = vec![0; plain.len() + WRAP];
        with_key_wrap!(self, |it| it.wrap_key(&plain, &mut wrapped))?;
        let which = u8::from(keys[0].is_some()) | u8::from(keys[1].is_some()) << 1;
        // No authentication, the encapsulation of SRT, and the lengths of salt and key in words.
        let cipher = [AES_CTR, 0, 2, 0, 0, 0, 4, self.length as u8 / 4];
        let head = [&SIGNATURE[..], &[which, 0, 0, 0, 0], &cipher].concat();
        Some([&head[..], &self.salt, &wrapped].concat())
    }

    /// `None` if the keys were wrapped with another passphrase.
    fn open(&self, material: &Material<'_>) -> Option<Pair> {
        let mut plain = Zeroizing::new(vec![0; material.wrapped.len() - WRAP]);
        with_key_wrap!(self, |it| it.unwrap_key(material.wrapped, &mut plain))?;
        let mut keys = plain.chunks(self.length as usize);
        Some([1, 2].map(|bit| match material.which & bit {
            0 => None,
            _ => Key::new(keys.next()?, material.salt),
        }))
    }
}

/// The keys of a handshake, with which both directions begin.
#[derive(Clone)]
pub(crate) struct Keys {
    passphrase: Passphrase,
    wrapper: Wrapper,
    pair: Pair,
}

impl Keys {
    /// The keys of a caller.
    pub(crate) fn generate(passphrase: Passphrase, length: KeyLength, random: &mut Random) -> Self {
        let mut salt = Salt::default();
        random.fill(&mut salt);
        let wrapper = Wrapper::derive(&passphrase, salt, length);
        Self {
            pair: [wrapper.new_key(random), None],
            passphrase,
            wrapper,
        }
    }

    /// The keys in a caller's key material.
    pub(crate) fn open(passphrase: &Passphrase, message: &[u8]) -> Result<Self, Reason> {
        let material = Material::parse(message)?;
        let wrapper = Wrapper::derive(passphrase, material.salt, material.length);
        Ok(Self {
            pair: wrapper.open(&material).ok_or(Reason::WRONG_PASSPHRASE)?,
            passphrase: passphrase.clone(),
            wrapper,
        })
    }

    pub(crate) fn material(&self) -> Vec<u8> {
        self.wrapper.wrap(&self.pair).unwrap_or_default()
    }

    pub(crate) const fn length(&self) -> KeyLength {
        self.wrapper.length
    }

    /// The keys of each direction. This end changes its key after `refresh` packets.
    pub(crate) fn split(self, random: Random, refresh: u64) -> (Decryptor, Encryptor) {
        let encryptor = Encryptor {
            wrapper: self.wrapper.clone(),
            active: usize::from(self.pair[0].is_none()),
            pair: self.pair.clone(),
            random,
            refresh,
            used: 0,
            announcement: None,
        };
        let decryptor = Decryptor {
            passphrase: self.passphrase,
            wrapper: self.wrapper,
            derived: None,
            slots: self.pair.map(|key| Slot {
                key,
                ..Slot::default()
            }),
        };
        (decryptor, encryptor)
    }
}

/// The peer's even or odd key.
#[derive(Default)]
struct Slot {
    key: Option<Key>,
    /// The highest index that `key` has decrypted.
    newest: Option<u64>,
    /// The key before `key`. libsrt retransmits a packet as it was first encrypted.
    previous: Option<Key>,
    /// The packets below this index have `previous`.
    previous_end: u64,
}

/// Decrypts the peer's packets.
pub(crate) struct Decryptor {
    passphrase: Passphrase,
    wrapper: Wrapper,
    derived: Option<Instant>,
    slots: [Slot; 2],
}

impl Decryptor {
    /// Decrypts a payload with the key that its packet names: 1 for even, 2 for odd. Returns `false` if that key is not known,
    /// so that the packet counts as lost and is requested again.
    pub(crate) fn decrypt(&mut self, which: u32, index: u64, payload: &mut [u8]) -> bool {
        let [even, odd] = &mut self.slots;
        let (slot, other) = match which {
            1 => (even, odd),
            2 => (odd, even),
            _ => return false,
        };
        let is_old = index < slot.previous_end;
        // The sender has left this key and returns to the slot, so the announcement of the slot's next key was lost.
        let is_stale = slot.newest.is_some()
            && slot.newest < other.newest
            && other.newest.is_some_and(|newest| index > newest);
        let key = if is_old { &slot.previous } else { &slot.key };
        let Some(key) = key.as_ref().filter(|_| !is_stale) else {
            return false;
        };
        key.apply(index, payload);
        // A retransmission may have a newer key than the packets after it.
        if Some(index) > other.newest && !is_old {
            slot.newest = slot.newest.max(Some(index));
        }
        true
    }

    /// Takes the keys that the peer announces. Returns whether they are valid.
    pub(crate) fn update(&mut self, message: &[u8], now: Instant) -> bool {
        let Some(pair) = self.open(message, now) else {
            return false;
        };
        for (at, key) in pair.into_iter().enumerate() {
            let slot = &mut self.slots[at];
            let is_known = |key: &Key| slot.key.iter().chain(&slot.previous).any(|it| it.is(key));
            if let Some(key) = key.filter(|key| !is_known(key)) {
                slot.previous = slot.key.replace(key);
                slot.previous_end = slot.newest.take().map_or(0, |it| it + 1);
            }
        }
        true
    }

    fn open(&mut self, message: &[u8], now: Instant) -> Option<Pair> {
        let material = Material::parse(message).ok()?;
        if (material.salt, material.length) == (self.wrapper.salt, self.wrapper.length) {
            return self.wrapper.open(&material);
        }
        if self.derived.is_some_and(|last| now < last + DERIVE_EVERY) {
            return None;
        }
        self.derived = Some(now);
        let wrapper = Wrapper::derive(&self.passphrase, material.salt, material.length);
        let pair = wrapper.open(&material)?;
        self.wrapper = wrapper;
        Some(pair)
    }
}

/// Encrypts this end's packets. It changes to the next key only when the peer has confirmed that key.
pub(crate) struct Encryptor {
    wrapper: Wrapper,
    pair: Pair,
    active: usize,
    random: Random,
    refresh: u64,
    used: u64,
    announcement: Option<Vec<u8>>,
}

impl Encryptor {
    /// The key field of the next packet.
    pub(crate) const fn which(&self) -> u32 {
        1 << self.active
    }

    pub(crate) fn encrypt(&mut self, index: u64, payload: &mut [u8]) {
        match &self.pair[self.active] {
            Some(key) => key.apply(index, payload),
            None => payload.fill(0),
        }
        self.used += 1;
        if self.used >= self.refresh && self.announcement.is_none() {
            self.pair[1 - self.active] = self.wrapper.new_key(&mut self.random);
            self.announcement = self.wrapper.wrap(&self.pair);
        }
    }

    /// The key material that the peer has yet to confirm.
    pub(crate) fn announcement(&self) -> Option<&[u8]> {
        self.announcement.as_deref()
    }

    /// Handles the peer's answer, which repeats the key material. Returns whether the key has changed.
    pub(crate) fn confirm(&mut self, message: &[u8]) -> bool {
        let is_confirmed = self.announcement.take_if(|it| it == message).is_some();
        if is_confirmed {
            (self.active, self.used) = (1 - self.active, 0);
        }
        is_confirmed
    }
}
