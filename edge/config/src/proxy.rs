//! Which load balancers may send PROXY headers.

use access::Network;
use serde::{Deserialize, Serialize};

/// `listen.proxy_protocol`: whether connections must begin with a PROXY header, and whose headers are
/// trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Trust {
    /// Whether every connection must begin with a header, which is trusted.
    All(bool),
    /// Only connections from these networks are accepted, and must begin with a header.
    From(Vec<String>),
}

impl Default for Trust {
    fn default() -> Self {
        Self::All(false)
    }
}

impl Trust {
    /// The networks of load balancers; `None` if clients connect directly.
    ///
    /// # Errors
    /// The text that is not a network.
    pub fn networks(&self) -> Result<Option<Vec<Network>>, String> {
        match self {
            Self::All(false) => Ok(None),
            Self::All(true) => Ok(Some(Network::ALL.to_vec())),
            Self::From(networks) => {
                let parsed = networks
                    .iter()
                    .map(|text| text.parse().map_err(|()| text.clone()));
                parsed.collect::<Result<_, _>>().map(Some)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn headers_are_trusted_from_none_all_or_some_networks() {
        let any: IpAddr = [203, 0, 113, 9].into();
        assert_eq!(Trust::default().networks(), Ok(None));
        let all = Trust::All(true).networks().unwrap().unwrap();
        assert!(all.iter().any(|network| network.has(any)));
        let some = |text: &str| Trust::From(vec![text.to_owned()]).networks();
        assert_eq!(some("nonsense"), Err("nonsense".to_owned()));
        assert!(!some("10.0.0.0/8").unwrap().unwrap()[0].has(any));
    }
}
