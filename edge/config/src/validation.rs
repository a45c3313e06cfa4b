//! What is a valid configuration of an edge.

use std::fmt::Display;
use std::time::Duration;

use access::{Page, Verb};
use model::EdgeId;
use node::config::{Invalid, Validate, format_duration};

use super::{Config, Introductions, groups, jobs};

/// The longest timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

/// How long key frames are kept for viewers who join.
const JOIN_AGE_MAX: Duration = Duration::from_millis(media::Limits::DEFAULT.join_ms);

impl Validate for Config {
    fn validate(&self) -> Result<(), Invalid> {
        if !self.id.is_empty() {
            EdgeId::new(&self.id).map_err(|e| {
                Invalid::new("id", &self.id, format!("a name without slashes: {e}"))
            })?;
        }
        self.validate_sizes()?;
        self.validate_times()?;
        self.validate_listeners()?;
        self.validate_domain()?;
        self.validate_origins()?;
        self.validate_access()?;
        self.validate_groups()?;
        self.publish.validate_urls()?;
        self.srt.validate()?;
        self.webrtc.announced()?;
        jobs::validate((&self.push, &self.pull, &self.renditions, &self.fallback))?;
        self.pages()?;
        self.live_only()?;
        if let Some(url) = &self.http.public_url {
            node::config::check_web_address("http.public_url", url)?;
        }
        self.trusted_proxies()?;
        self.link.validate().map_err(|e| e.within("link"))?;
        self.admin.validate().map_err(|e| e.within("admin"))?;
        self.metrics.validate().map_err(|e| e.within("metrics"))?;
        self.problems.validate().map_err(|e| e.within("problems"))?;
        self.log.validate().map_err(|e| e.within("log"))?;
        self.trace.validate().map_err(|e| e.within("trace"))
    }
}

impl Config {
    fn validate_sizes(&self) -> Result<(), Invalid> {
        let chunk_size = self.play.chunk_size;
        require(
            (128..=65_536).contains(&chunk_size),
            ("play.chunk_size", chunk_size),
            "a number of bytes from 128 to 65536",
        )?;
        require(
            self.shards <= 256,
            ("shards", self.shards),
            "at most 256, or 0 for one per core",
        )?;
        let limits = &self.limits;
        for (key, value) in [
            ("limits.connections", limits.connections),
            (
                "limits.connections_per_address",
                limits.connections_per_address,
            ),
            ("limits.streams", limits.streams),
            ("objects.under_way", self.objects.under_way),
        ] {
            require(value > 0, (key, value), "at least 1")?;
        }
        Ok(())
    }

    fn validate_times(&self) -> Result<(), Invalid> {
        for (key, coalesce) in [
            ("play.coalesce", self.play.coalesce),
            ("publish.coalesce", self.publish.coalesce),
        ] {
            let is_short = coalesce.time() <= Some(Duration::from_secs(1));
            require(is_short, (key, coalesce), "at most 1s")?;
        }
        let late_after = self.rtmfp.late_after;
        require(
            (Duration::from_millis(100)..=TIMEOUT_MAX).contains(&late_after),
            ("rtmfp.late_after", format_duration(late_after)),
            "from 100ms to one day",
        )?;
        let join_age = self.play.join_age;
        require(
            join_age <= JOIN_AGE_MAX,
            ("play.join_age", format_duration(join_age)),
            &format!(
                "at most {}: older key frames are not kept for viewers",
                format_duration(JOIN_AGE_MAX)
            ),
        )?;
        for (key, value) in [
            ("drain_grace", self.drain_grace),
            ("play.linger", self.play.linger),
            ("play.interrupted", self.play.interrupted),
            ("play.republish_wait", self.play.republish_wait),
            ("publish.drain_grace", self.publish.drain_grace),
            ("publish.keep", self.publish.keep),
            ("publish.wait", self.publish.wait),
            ("publish.timeout", self.publish.timeout),
            ("objects.write_wait", self.objects.write_wait),
            ("objects.linger", self.objects.linger),
            ("limits.connect_time", self.limits.connect_time),
        ] {
            let shown = format_duration(value);
            require(value <= TIMEOUT_MAX, (key, shown), "at most one day")?;
        }
        Ok(())
    }

    fn validate_access(&self) -> Result<(), Invalid> {
        // Files are read later.
        let policy = self.access_rules().policy(|_| Vec::new());
        let policy = policy.map_err(|invalid| invalid.within("access"))?;
        for (verb, key, folders) in [
            (Verb::Read, "objects.read", &self.objects.read),
            (Verb::Write, "objects.write", &self.objects.write),
        ] {
            require(
                !policy.governs(verb) || folders.as_slice() == ["/"],
                (key, format!("{folders:?}")),
                &format!("no value beside access rules for {verb}: move it into such a rule"),
            )?;
        }
        Ok(())
    }

    fn validate_groups(&self) -> Result<(), Invalid> {
        let rtmfp = &self.rtmfp;
        require(
            self.groups.is_empty()
                || (rtmfp.enabled && rtmfp.groups && rtmfp.peers != Introductions::None),
            ("groups", format!("{} exchanges", self.groups.len())),
            "none beside rtmfp.enabled = false, rtmfp.groups = false and rtmfp.peers = 'none'",
        )?;
        groups::validate(&self.groups)
    }

    /// The pages of other hosts that may connect; `None` if all may.
    pub fn pages(&self) -> Result<Option<Vec<Page>>, Invalid> {
        let mut pages = Vec::new();
        for page in &self.http.pages {
            if page.trim() == "*" {
                return Ok(None);
            }
            let expected = "an address such as https://www.example.com, or *";
            let parsed = page.parse::<Page>();
            pages.push(parsed.map_err(|()| Invalid::new("http.pages", page, expected))?);
        }
        Ok(Some(pages))
    }

    fn validate_listeners(&self) -> Result<(), Invalid> {
        let key = self.rtmfp.developer_key.as_ref();
        require(
            key.is_none_or(|key| !key.expose().is_empty()),
            ("rtmfp.developer_key", "''"),
            "a key, or none at all",
        )?;
        let tls = &self.tls;
        require(
            tls.cert.is_some() == tls.key.is_some(),
            ("tls.key", "absent"),
            "both tls.cert and tls.key, or neither",
        )?;
        require(
            tls.cert.is_none() || !tls.self_signed,
            ("tls.self_signed", true),
            "false beside tls.cert",
        )?;
        require(
            self.listen.rtmps.is_none()
                || tls.cert.is_some()
                || tls.self_signed
                || self.domain.is_some(),
            ("tls.cert", "absent"),
            "tls.cert and tls.key, or tls.self_signed, for listen.rtmps",
        )?;
        self.listen
            .proxy_protocol
            .networks()
            .map(drop)
            .map_err(|text| {
                let expected = "true, false, or networks such as [\"10.0.0.0/8\"]";
                Invalid::new("listen.proxy_protocol", format!("{text:?}"), expected)
            })
    }

    fn validate_origins(&self) -> Result<(), Invalid> {
        require(
            !self.origins.is_empty(),
            ("origins", "[]"),
            "at least one host:port, unix:/path or dns:name:port",
        )?;
        for origin in &self.origins {
            origin.parse::<node::resolve::Entry>().map_err(|_| {
                let expected = "host:port, unix:/path or dns:name:port";
                Invalid::new("origins", format!("{origin:?}"), expected)
            })?;
        }
        Ok(())
    }
}

/// An error about `value` of `key`, unless it is valid.
fn require(
    is_valid: bool,
    (key, value): (&str, impl Display),
    expected: &str,
) -> Result<(), Invalid> {
    if is_valid {
        Ok(())
    } else {
        Err(Invalid::new(key, value, expected))
    }
}
