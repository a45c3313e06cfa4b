//! The console's page of a channel, in Chromium. The steps are in the folder `browser`.

mod needs_system {
    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::api::READ_TOKEN;
    use selvage_cluster_tests::lab::browser::{browse, until_said};
    use selvage_cluster_tests::lab::pebble::Pebble;
    use selvage_cluster_tests::lab::peer::Ffmpeg;
    use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, Server, ports};
    use serde_json::{Value, json};

    use crate::product::domain::DOMAIN;

    /// Runs a script with these settings, FFmpeg and a file to send.
    fn run(script: &str, mut settings: Value) -> Process {
        settings["program"] = json!(Ffmpeg::Legacy.command().get_program().to_str());
        settings["clip"] = json!(Fixture::H264.path());
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/product/browser");
        let path = json!(format!("{folder}/{script}"));
        browse(&format!(
            "await require({path})({{ browser, sees, told }}, {settings});"
        ))
    }

    #[weight(graphical)]
    #[test]
    fn a_private_broadcast_at_a_domain_needs_only_the_console_and_survives_a_crash() {
        let (pebble, folder) = (Pebble::start(86_400), tempfile::tempdir().unwrap());
        let [https, destination] = [(); 2].map(|()| ports::free(1)[0]);
        let flags = pebble.flags(DOMAIN);
        let flags = flags.replace(&ports::any(), &https.to_string());
        let mut server = Server::in_folder(folder.path()).flags(&flags).start();
        let settings = json!({
            "site": format!("{DOMAIN}:{}", https.port()),
            "destination": destination,
            "token": server.printed("Token"),
        });
        let mut volunteer = run("broadcast.js", settings);
        until_said(&mut volunteer, "broadcast");
        server.process.kill();
        let _server = Server::in_folder(folder.path()).flags(&flags).start();
        volunteer.say("");
        volunteer.wait(PLAYER * 2).well("the volunteer");
    }

    #[weight(graphical)]
    #[test]
    fn a_volunteer_rehearses_goes_live_holds_a_poll_loses_the_encoder_and_trims_the_broadcast() {
        let destination = ports::free(1)[0];
        let site = Cluster::plan(1, 2)
            .edge_keys(&format!("jobs.hosts = ['{}']\n", destination.ip()))
            .start();
        let settings = json!({
            "admin": site.api(0).addr,
            "otherEdge": site.public(1),
            "destination": destination,
            "token": site.api(0).token,
        });
        run("studio.js", settings)
            .wait(PLAYER * 3)
            .well("the volunteer");
    }

    #[weight(graphical)]
    #[test]
    fn every_part_of_a_channel_works_through_a_forwarded_admin_port() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("read.token"), READ_TOKEN).unwrap();
        let config = "admin.read_token_file = './read.token'";
        std::fs::write(folder.path().join("selvage.toml"), config).unwrap();
        let [admin, nobody] = [(); 2].map(|()| ports::free(1)[0]);
        let start = || {
            Server::in_folder(folder.path())
                .flags(&format!("--admin {admin}"))
                .start()
        };
        let mut server = start();
        let settings = json!({
            "admin": admin,
            "rtmp": server.rtmp,
            "nobody": nobody,
            "token": server.api.token,
            "readToken": READ_TOKEN,
        });
        let mut operator = run("forwarded.js", settings);
        until_said(&mut operator, "configured");
        server.process.kill();
        let _server = start();
        operator.say("");
        operator.wait(PLAYER * 2).well("the operator");
    }
}
