//! Settings that are valid, but do not do what their author may expect.

use super::{Acme, Config};

impl Config {
    /// A sentence for each value that `--check` refuses, and that a start only warns of: the value allows nothing.
    #[must_use]
    pub fn unusable(&self) -> Vec<String> {
        self.jobs.unusable_hosts()
    }

    /// A sentence for each such setting.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Self {
            listen,
            tls,
            http,
            rtmfp,
            srt,
            admin,
            ..
        } = self;
        let no_tls = (listen.rtmps.is_none(), "without listen.rtmps");
        let no_domain = (self.domain.is_none(), "without domain");
        let no_rtmfp = (!rtmfp.enabled, "with rtmfp.enabled = false");
        let no_srt = (!srt.enabled, "with srt.enabled = false");
        let no_http = (http.streams == Some(false), "with http.streams = false");
        let no_admin = (
            admin.listen.is_none() && !admin.public,
            "without admin.listen or admin.public",
        );
        let ineffective = [
            ("tls.cert", tls.cert.is_some(), no_tls),
            ("tls.self_signed", tls.self_signed, no_tls),
            ("acme", self.acme != Acme::default(), no_domain),
            ("listen.rtmfp", listen.rtmfp.is_some(), no_rtmfp),
            (
                "rtmfp.developer_key",
                rtmfp.developer_key.is_some(),
                no_rtmfp,
            ),
            ("listen.srt", listen.srt.is_some(), no_srt),
            ("srt.passphrase_file", srt.passphrase_file.is_some(), no_srt),
            ("http.pages", !http.pages.is_empty(), no_http),
            ("admin.public", admin.public, no_http),
            ("admin.token_file", admin.token_file.is_some(), no_admin),
        ];
        let ineffective = ineffective
            .into_iter()
            .filter(|(_, is_set, (is_off, _))| *is_set && *is_off);
        let mut all: Vec<_> = ineffective
            .map(|(key, _, (_, why))| format!("{key} has no effect {why}"))
            .collect();
        if admin.public && listen.rtmps.is_none() && listen.trusted_proxies.is_empty() {
            all.push("admin.public: browsers send the token unencrypted; set listen.rtmps, or use a proxy with TLS".to_owned());
        }
        all.extend(admin.warnings());
        all
    }
}
