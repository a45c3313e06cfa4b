//! `Accept-Encoding` of HTTP requests: RFC 9110 §12.5.3.

/// Whether a client with these lines of `Accept-Encoding` gets gzip: it accepts gzip, and does not prefer no coding.
///
/// A client without the header gets none, although the RFC allows it, since players such as FFmpeg send none.
#[must_use]
pub fn accepts_gzip<'a>(lines: impl IntoIterator<Item = &'a str>) -> bool {
    let (mut gzip, mut identity, mut others) = (None, None, None);
    for item in lines.into_iter().flat_map(|line| line.split(',')) {
        let (name, parameter) = item.split_once(';').unzip();
        let name = name.unwrap_or(item).trim();
        let is = |coding: &str| name.eq_ignore_ascii_case(coding);
        let known = if is("gzip") || is("x-gzip") {
            &mut gzip
        } else if is("identity") {
            &mut identity
        } else if is("*") {
            &mut others
        } else {
            continue;
        };
        // In doubt, a response without a coding is the safe one.
        let weight = parameter.map_or(Some(1000), thousandths).unwrap_or(0);
        *known = Some(known.map_or(weight, |known: u16| known.min(weight)));
    }
    let gzip = gzip.or(others).unwrap_or(0);
    gzip > 0 && gzip >= identity.or(others).unwrap_or(0)
}

/// Reads a weight such as `q=0.5` (RFC 9110 §12.4.2).
fn thousandths(parameter: &str) -> Option<u16> {
    let value = parameter
        .trim()
        .strip_prefix(['q', 'Q'])?
        .strip_prefix('=')?;
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    if whole.len() != 1 || fraction.len() > 3 {
        return None;
    }
    let digits = whole.bytes().chain(fraction.bytes()).chain([b'0'; 3]);
    let number = digits.take(4).try_fold(0, |number, digit| {
        digit
            .is_ascii_digit()
            .then(|| number * 10 + u16::from(digit - b'0'))
    });
    number.filter(|number| *number <= 1_000)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn gzip_is_sent_to_clients_that_ask_for_it() {
        for header in [
            "gzip",
            "gzip, deflate, br, zstd",
            "br;q=1.0, GZIP ; Q=0.001",
            "x-gzip",
            "*",
            "identity;q=0.5, gzip;q=0.5",
            "gzip;q=1., *;q=0",
        ] {
            assert!(accepts_gzip([header]), "{header}");
        }
        for header in [
            "",
            "identity",
            "br, notgzip",
            "gzip;q=0",
            "gzip;q=0.000, *",
            "*;q=0",
            "identity, gzip;q=0.9",
            "identity;q=1, *;q=0",
            "gzip;q=2",
            "gzip;q=0.5x",
            "gzip;q=é",
            "gzip;",
        ] {
            assert!(!accepts_gzip([header]), "{header}");
        }
        assert!(accepts_gzip(["br", "gzip"]) && !accepts_gzip([]));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(32),
            ..ProptestConfig::default()
        })]

        #[test]
        fn only_the_weights_of_gzip_and_identity_decide(
            gzip in prop_oneof![0..2_u16, 0..=1_000_u16],
            identity in prop_oneof![0..2_u16, 0..=1_000_u16],
            other in "[a-f;=. 0-9qé]{0,12}",
            first in 0..3_usize,
        ) {
            let item = |name, weight: u16| format!("{name}; q={}.{:03}", weight / 1_000, weight % 1_000);
            let mut items = [item("gzip", gzip), item("identity", identity), other];
            items.rotate_left(first);
            prop_assert_eq!(accepts_gzip([&*items.join(" , ")]), gzip > 0 && gzip >= identity);
        }
    }
}
