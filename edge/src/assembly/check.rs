//! `--check` of an edge: tries what the configuration names.

use node::check::Findings;
use node::failure::Failure;

use super::{BuildError, sockets};
use edge_access::Gate;
use edge_cluster::apps;
use edge_config::{Config, load_exchanges};
use edge_http::{PageSettings, PlayerLibraries};

/// Reads the certificates, secrets and other files that a configuration names, and tries its ports and FFmpeg.
///
/// # Errors
/// The first file that is unusable.
pub async fn check(config: &Config, findings: &mut Findings) -> Result<(), Failure> {
    let listen = &config.listen;
    findings.tcp_ports(&[
        ("listen.rtmp", Some(listen.rtmp)),
        ("listen.rtmps", listen.rtmps),
        ("listen.http", Some(listen.http)),
        ("admin.listen", config.admin.listen),
    ]);
    if let Some(address) = listen.rtmfp.filter(|_| config.rtmfp.enabled) {
        findings.udp_port("listen.rtmfp", address);
    }
    if let Some(address) = listen.srt.filter(|_| config.srt.enabled) {
        findings.udp_port("listen.srt", address);
    }
    findings.errors.extend(config.unusable());

    config.link.tls.load().map_err(BuildError::LinkTls)?;
    config.link.check_secret()?;
    if listen.rtmps.is_some() && config.domain.is_none() {
        sockets::identity(config).map_err(BuildError::Tls)?;
    }
    config.srt.passphrase()?;
    load_exchanges(&config.groups)?;
    let rules = config.load_rules()?;
    Gate::load(
        config.access_rules(),
        config.gate(),
        apps::channel().0,
        node::budget::Budget::unlimited(),
    )?;
    PlayerLibraries::load(config.http.player_libraries.as_deref())?;
    PageSettings::load(&config.http)?;
    config.admin.tokens()?;

    let needs_ffmpeg = config.jobs.ffmpeg.is_some() || rules.iter().any(|it| it.about.needs_ffmpeg);
    if config.jobs.worker && needs_ffmpeg {
        findings
            .errors
            .extend(edge_jobs::check_ffmpeg(&config.jobs).await.err());
    }
    Ok(())
}
