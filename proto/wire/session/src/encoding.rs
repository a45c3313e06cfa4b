//! The AMF version of a connection.

/// `objectEncoding` of `connect`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObjectEncoding {
    /// 0.
    #[default]
    Amf0,
    /// 3.
    Amf3,
}

impl ObjectEncoding {
    /// The value on the wire.
    pub(crate) const fn number(self) -> f64 {
        match self {
            Self::Amf0 => 0.0,
            Self::Amf3 => 3.0,
        }
    }
}
