//! The row of certificates by ACME. Only `selvage serve` has them, so this row has no cluster.

mod needs_system {
    use selvage_cluster_tests::lab::pebble::Pebble;
    use selvage_cluster_tests::lab::valve::{Flow, Valve};
    use selvage_cluster_tests::lab::{PLAYER, Server, http, ports, until_ok};

    use crate::problems::scene::QUICK;
    use crate::product::domain::{DOMAIN, curl};

    /// Waits until the API, the metric and the log have the problem with this cause, or until it has ended.
    #[track_caller]
    fn expect(server: &mut Server, code: &str, cause: Option<&str>) {
        let metrics = server.process.listening("edge-0", "http");
        until_ok(PLAYER, || {
            let all = server.api.must("GET /problems")["problems"].take();
            let found = all.as_array().unwrap().iter().find(|it| it["code"] == code);
            let is_listed = match cause {
                Some(cause) => {
                    found.is_some_and(|it| it["cause"].as_str().unwrap().contains(cause))
                }
                None => found.is_none(),
            };
            let (label, (_, page)) = (
                format!("code=\"{code}\""),
                http::get(metrics, "/metrics").unwrap(),
            );
            let is_counted = page
                .lines()
                .any(|it| it.contains(&label) && !it.ends_with(" 0"));
            let message = cause.map_or("problem ends", |_| "problem begins");
            let log = server.process.stderr();
            let is_logged = log
                .lines()
                .any(|it| it.contains(&label) && it.contains(message));
            (is_listed && is_logged && is_counted == cause.is_some())
                .then_some(())
                .ok_or(format!("{code}, {cause:?}: {all:#}"))
        });
    }

    #[test]
    fn port_80_is_closed_the_disk_refuses_the_certificate_or_the_authority_is_gone() {
        let (folder, plain) = (tempfile::tempdir().unwrap(), ports::free(1)[0]);
        std::fs::write(folder.path().join("selvage.toml"), QUICK).unwrap();
        let obstacle = folder.path().join("selvage-data/acme");
        std::fs::create_dir(obstacle.parent().unwrap()).unwrap();
        std::fs::write(&obstacle, "a file where the folder belongs").unwrap();
        let firewall = Valve::at(ports::host(), plain);
        firewall.set(Flow::Closed);
        let mut pebble = Pebble::start_on(&|command| command, firewall.addr, 18);
        let flags = pebble
            .flags(DOMAIN)
            .replace(&firewall.addr.to_string(), &plain.to_string());
        let mut server = Server::in_folder(folder.path()).flags(&flags).start();
        let https = server.process.listening("edge-0", "rtmps");
        assert!(server.process.stderr().contains("do not work yet"));
        assert!(
            !curl(&pebble, https, &["--insecure", "/selvage/admin/"])
                .status
                .success()
        );
        assert_eq!(http::get(plain, "/").unwrap().0, 503);
        expect(
            &mut server,
            "certificate_missing",
            Some("lead to this machine"),
        );
        firewall.set(Flow::Open);
        expect(&mut server, "disk_unwritable", Some("cannot be stored"));
        expect(&mut server, "certificate_missing", None);
        curl(&pebble, https, &["/selvage/admin/"]).well("the console");

        std::fs::remove_file(&obstacle).unwrap();
        expect(&mut server, "disk_unwritable", None);
        let store = std::fs::read_dir(&obstacle)
            .unwrap()
            .next()
            .unwrap()
            .unwrap();
        assert_eq!(std::fs::read_dir(store.path()).unwrap().count(), 3);
        pebble.process.kill();
        expect(&mut server, "renewal_failed", Some("Check acme.directory"));
        expect(&mut server, "certificate_missing", Some("expired on"));
    }
}
