//! The web page that a player runs on.

use std::str::FromStr;

/// The origin of a page: `https://www.example.com`. Clients that are no browsers can claim any, so this is a
/// comfort for the operator and no protection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Scheme, host and port in lower case, without a default port.
    origin: String,
}

impl Page {
    /// Whether the address of a page, or an origin, is of this one.
    #[must_use]
    pub fn has(&self, url: &str) -> bool {
        origin_of(url).is_some_and(|origin| origin == self.origin)
    }
}

impl FromStr for Page {
    type Err = ();

    /// An address with `http` or `https`; what is behind the host does not count.
    fn from_str(text: &str) -> Result<Self, ()> {
        origin_of(text).map(|origin| Self { origin }).ok_or(())
    }
}

fn origin_of(url: &str) -> Option<String> {
    let url = url::Url::parse(url).ok()?;
    matches!(url.scheme(), "http" | "https").then(|| url.origin().ascii_serialization())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_compared_by_their_whole_origin() {
        let page: Page = "https://www.Example.com/".parse().unwrap();
        for same in [
            "https://www.example.com",
            "HTTPS://WWW.EXAMPLE.COM:443/live?a=b",
            "https://www.example.com#top",
        ] {
            assert!(page.has(same), "{same}");
        }
        for other in [
            "http://www.example.com/",
            "https://notwww.example.com/",
            "https://www.example.com.evil.net/",
            "https://www.example.com@evil.net/",
            "https://www.example.com:8443/",
            "www.example.com",
            "",
        ] {
            assert!(!page.has(other), "{other}");
        }
        assert!("www.example.com".parse::<Page>().is_err());
    }
}
