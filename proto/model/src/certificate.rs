//! The fields of an X.509 certificate (RFC 5280) that rustls does not reveal. No signature is verified here.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectAltName};
use x509_cert::{TbsCertificate, Version};

/// A certificate of version 3.
#[derive(Clone, Debug)]
pub struct Certificate(TbsCertificate);

impl Certificate {
    /// The peer's certificate, if it equals one of the `trusted` ones and is valid at this second since 1970.
    ///
    /// `openssl req -x509` marks its certificates as authorities, and rustls refuses an authority as a peer. The handshake
    /// still proves that the peer has the key. The caller checks a server's name with [`Certificate::is_for`].
    #[must_use]
    pub fn pinned(peer: &[u8], trusted: &[impl AsRef<[u8]>], now: u64) -> Option<Self> {
        trusted.iter().find(|known| known.as_ref() == peer)?;
        Self::parse(peer).filter(|certificate| certificate.validity().contains(&now))
    }

    /// Reads DER. `None` unless the certificate has version 3.
    #[must_use]
    pub fn parse(der: &[u8]) -> Option<Self> {
        let certificate = x509_cert::Certificate::from_der(der).ok()?;
        let fields = certificate.tbs_certificate();
        (fields.version() == Version::V3).then(|| Self(fields.clone()))
    }

    /// The serial number as it is encoded, so possibly with a leading zero.
    #[must_use]
    pub fn serial(&self) -> &[u8] {
        self.0.serial_number().as_bytes()
    }

    /// The seconds since 1970 at which the certificate is valid.
    #[must_use]
    pub fn validity(&self) -> RangeInclusive<u64> {
        let period = self.0.validity();
        period.not_before.to_unix_duration().as_secs()
            ..=period.not_after.to_unix_duration().as_secs()
    }

    /// Whether the certificate names this DNS name or IP address. Without alternative names, which `openssl req -x509` adds
    /// only on request, the common name counts.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        let address = host.parse::<IpAddr>().ok();
        let host = host.strip_suffix('.').unwrap_or(host);
        let is_name = |name: &[u8]| {
            let wanted = match name {
                [b'*', b'.', ..] => host.find('.').map(|dot| (&name[1..], &host[dot..])),
                _ => Some((name, host)),
            };
            wanted.is_some_and(|(name, host)| name.eq_ignore_ascii_case(host.as_bytes()))
        };
        match self.0.get_extension() {
            Ok(Some((_, SubjectAltName(names)))) => names.iter().any(|name| match address {
                Some(IpAddr::V4(address)) => is_address(name, &address.octets()),
                Some(IpAddr::V6(address)) => is_address(name, &address.octets()),
                None => matches!(name, GeneralName::DnsName(name) if is_name(name.as_bytes())),
            }),
            Ok(None) => {
                let common = self
                    .0
                    .subject()
                    .iter()
                    .filter(|part| part.oid == COMMON_NAME);
                common
                    .map(|part| part.value.value())
                    .any(|name| match address {
                        Some(_) => {
                            str::from_utf8(name).is_ok_and(|name| name.parse().ok() == address)
                        }
                        None => is_name(name),
                    })
            }
            Err(_) => false,
        }
    }

    /// The identifier of the key that has signed the certificate.
    #[must_use]
    pub fn authority_key(&self) -> Option<Vec<u8>> {
        let (_, authority) = self.0.get_extension::<AuthorityKeyIdentifier>().ok()??;
        Some(authority.key_identifier?.as_bytes().to_vec())
    }
}

fn is_address(name: &GeneralName, octets: &[u8]) -> bool {
    matches!(name, GeneralName::IpAddress(address) if address.as_bytes() == octets)
}
