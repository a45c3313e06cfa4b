//! OBS publishes with what a person enters in its settings, and learns why it may not.

use selvage_cluster_tests::lab::obs::Obs;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Viewer, until};

const RULES: &str = "
[[access.allow]]
may = ['publish']
on = 'live'
key = 'k-7Qm4vT'
as = 'live/amy'

[[access.allow]]
may = ['publish']
on = 'studio'
user = 'amy'
password = 'Sesam-7'
";

/// Waits until OBS has logged this.
#[track_caller]
fn says(obs: &Obs, text: &str) {
    until(&format!("OBS says: {text}"), PLAYER, || {
        obs.log().contains(text)
    });
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn obs_publishes_with_a_stream_key_or_a_password_until_that_is_revoked() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("edge.toml");
        std::fs::write(&config, RULES).unwrap();
        let cluster = Cluster::start_with(1, 1, &["--config", config.to_str().unwrap()]);
        let edge = cluster.edges[0].addr;

        let viewer = Viewer::play(edge, "live", "amy");
        let obs = Obs::publish(edge, "live", "k-7Qm4vT", None);
        until("the stream key is accepted", PLAYER, || viewer.count() > 20);
        let refused = Obs::publish(edge, "live", "amy", None);
        says(&refused, "The key is not valid");
        says(&refused, "Streaming Stop");
        drop(refused);

        let studio = Viewer::play(edge, "studio", "a");
        let login = Some(("amy", "Sesam-7"));
        let with_login = Obs::publish(edge, "studio", "a", login);
        until("the password is accepted", PLAYER, || studio.count() > 20);
        drop(with_login);
        let refused = Obs::publish(edge, "studio", "a", Some(("amy", "other")));
        says(&refused, "Authentication failed: wrong password");
        drop(refused);

        let other = RULES.replace("k-7Qm4vT", "k-other");
        std::fs::write(&config, other).unwrap();
        says(&obs, "Streaming Stop");
    }
}
