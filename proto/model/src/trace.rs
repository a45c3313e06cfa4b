//! The contexts of spans, as they travel with requests and frames. The crate `node` makes the spans.

/// The context of a span: its trace and its own identifier.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("{}", self.text())]
pub struct SpanPlace {
    trace: [u8; 16],
    span: [u8; 8],
    sampled: bool,
}

/// Length of a traceparent of version 00: `00-<32 digits>-<16 digits>-<2 digits>`.
const TEXT_LEN: usize = 55;

impl SpanPlace {
    /// The context with these identifiers.
    #[must_use]
    pub const fn new(trace: [u8; 16], span: [u8; 8], sampled: bool) -> Self {
        Self {
            trace,
            span,
            sampled,
        }
    }

    /// The identifiers of the trace and of the span.
    #[must_use]
    pub const fn identifiers(&self) -> ([u8; 16], [u8; 8]) {
        (self.trace, self.span)
    }

    /// Parses a traceparent. `None` if it is invalid or not of version 00.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text.len() != TEXT_LEN || text.get(..3)? != b"00-" {
            return None;
        }
        if text.get(35)? != &b'-' || text.get(52)? != &b'-' {
            return None;
        }
        let trace = number(text.get(3..35)?)?;
        let span = number(text.get(36..52)?)?;
        let [flags] = number(text.get(53..55)?)?;
        (trace != [0; 16] && span != [0; 8]).then_some(Self {
            trace,
            span,
            sampled: flags & 1 == 1,
        })
    }

    /// The context as a traceparent.
    #[must_use]
    pub fn text(&self) -> String {
        let flags = u8::from(self.sampled);
        let span = u64::from_be_bytes(self.span);
        format!("00-{}-{span:016x}-{flags:02x}", self.trace_id())
    }

    /// Whether the trace is sampled.
    #[must_use]
    pub const fn is_sampled(&self) -> bool {
        self.sampled
    }

    /// The context, if its trace is sampled.
    #[must_use]
    pub fn sampled(self) -> Option<Self> {
        self.sampled.then_some(self)
    }

    /// The trace's number, as backends show it.
    #[must_use]
    pub fn trace_id(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.trace))
    }
}

/// Lower-case hexadecimal digits, as specified.
fn number<const N: usize>(digits: &[u8]) -> Option<[u8; N]> {
    let mut number = [0; N];
    hex::decode_to_slice(digits, &mut number).ok()?;
    (!digits.iter().any(u8::is_ascii_uppercase)).then_some(number)
}

/// How far another machine's clock may be ahead. A later time comes from a broken clock or an
/// attacker, and would shift all later spans of the trace.
const SKEW_MAX_MICROS: u64 = 60_000_000;

/// A traced frame between two hops.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Passing {
    /// The span of the hop before.
    pub parent: SpanPlace,
    /// When its first byte was read from the publisher.
    pub read_micros: u64,
    /// When the hop before ended, and the next span begins.
    pub until_micros: u64,
}

impl Passing {
    /// Reads the trace of a frame that arrived from another process at `now`. `None` if the trace
    /// is not recorded, or if the times are invalid.
    pub fn received(traceparent: &str, times: (u64, u64), now: u64) -> Option<Self> {
        let (read_micros, until_micros) = times;
        let likely = read_micros <= until_micros && until_micros <= now + SKEW_MAX_MICROS;
        let parent = SpanPlace::parse(traceparent.as_bytes()).filter(|_| likely)?;
        Some(Self {
            parent: parent.sampled()?,
            read_micros,
            until_micros,
        })
    }

    /// The times of a hop that ends now.
    pub fn until(&mut self, now: u64) -> (u64, u64) {
        let from = self.until_micros;
        self.until_micros = now.max(from);
        (from, self.until_micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn a_place_is_read_as_it_was_written_and_nothing_else_is_one() {
        let place = SpanPlace::parse(TEXT.as_bytes()).unwrap();
        assert_eq!(place.text(), TEXT);
        assert!(place.is_sampled());
        let off = TEXT.replace("-01", "-00");
        assert!(!SpanPlace::parse(off.as_bytes()).unwrap().is_sampled());
        for broken in [
            String::new(),
            TEXT.to_uppercase(),
            format!("{TEXT}0"),
            TEXT.replace("00-0a", "01-0a"),
            TEXT.replace('-', "_"),
            format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)),
            format!("00-0af7651916cd43dd8448eb211c80319c-{}-01", "0".repeat(16)),
            TEXT.replace("-01", "-+1"),
            "é".repeat(28),
        ] {
            assert_eq!(SpanPlace::parse(broken.as_bytes()), None, "{broken}");
        }
    }

    #[test]
    fn unsampled_frames_and_invalid_times_are_ignored() {
        let received = |text: &str, times| Passing::received(text, times, 2_000);
        assert!(received(TEXT, (1_000, 1_500)).is_some());
        assert_eq!(received(TEXT, (1_600, 1_500)), None);
        assert_eq!(received(TEXT, (1_000, 3_000 + SKEW_MAX_MICROS)), None);
        assert_eq!(received(&TEXT.replace("-01", "-00"), (1_000, 1_500)), None);
        assert_eq!(received("", (1_000, 1_500)), None);
    }
}
