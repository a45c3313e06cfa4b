//! Orders that fail, are interrupted, or follow the authority's renewal information.

mod needs_system {
    use std::path::Path;

    use selvage_cluster_tests::lab::http::Request;
    use selvage_cluster_tests::lab::pebble::Pebble;
    use selvage_cluster_tests::lab::peer::program;
    use selvage_cluster_tests::lab::valve::{Flow, Valve};
    use selvage_cluster_tests::lab::{PLAYER, Process, SOON, Server, ports, until};

    use crate::product::domain::{DOMAIN, NINETY_DAYS, curl};

    /// Starts `proxy.py` in the folder. Also returns the flags of a server that uses it.
    fn proxy(pebble: &Pebble, folder: &Path) -> (Process, String) {
        let own = ports::free(1)[0].to_string();
        let target = pebble.directory.split('/').nth(2).unwrap();
        let mut python = program("python3", "python3");
        python.args(["-c", include_str!("proxy.py"), &own, target]);
        python.arg(pebble.ca.parent().unwrap()).current_dir(folder);
        let process = Process::spawn("the proxy", &python);
        until("the proxy listens", SOON, || {
            process.stdout().contains("listening")
        });
        (
            process,
            pebble
                .flags(DOMAIN)
                .replace(&pebble.directory, &format!("https://{own}/dir")),
        )
    }

    #[track_caller]
    fn until_logged(server: &Server, text: &str, count: usize) {
        until(text, PLAYER, || {
            server.process.stderr().matches(text).count() >= count
        });
    }

    #[test]
    fn restarts_with_port_80_closed_leave_an_attempt_for_the_first_visit() {
        let (folder, plain) = (tempfile::tempdir().unwrap(), ports::free(1)[0]);
        let firewall = Valve::at(ports::host(), plain);
        firewall.set(Flow::Closed);
        let pebble = Pebble::start_on(&|command| command, firewall.addr, NINETY_DAYS);
        let flags = pebble
            .flags(DOMAIN)
            .replace(&firewall.addr.to_string(), &plain.to_string());
        let start = || {
            let server = Server::in_folder(folder.path()).flags(&flags).start();
            server.api.until("/problems", |it| {
                it.to_string().contains("lead to this machine")
            });
            server
        };
        (0..5).for_each(|_| start().process.kill());
        let mut server = start();
        let failures = || {
            pebble
                .process
                .stdout()
                .matches("set INVALID by completed challenge")
                .count()
        };
        until("Pebble has logged the validations", SOON, || {
            failures() >= 4
        });
        assert_eq!(failures(), 4);
        let problems = server.api.must("GET /problems").to_string();
        let advice = format!("UTC, or when you open http://{DOMAIN}/");
        assert!(problems.contains(&advice), "{problems}");

        firewall.set(Flow::Open);
        let visit = Request::new("GET", "/").headers(&[format!("Host: {DOMAIN}")]);
        assert_eq!(visit.send(plain).unwrap().status, 503);
        until_logged(&server, "certificate issued", 1);
        let https = server.process.listening("edge-0", "rtmps");
        curl(&pebble, https, &["/selvage/admin/"]).well("the console");
    }

    #[test]
    fn a_certificate_is_fetched_after_an_outage_and_a_crash_and_replaced_when_the_authority_suggests()
     {
        for is_interrupted in [true, false] {
            let (pebble, folder) = (Pebble::start(NINETY_DAYS), tempfile::tempdir().unwrap());
            let (proxy, flags) = proxy(&pebble, folder.path());
            let switch = folder
                .path()
                .join(if is_interrupted { "outage" } else { "replaced" });
            std::fs::write(&switch, "").unwrap();
            let mut server = Server::in_folder(folder.path()).flags(&flags).start();
            if is_interrupted {
                until_logged(&server, "no certificate was issued", 1);
                server.process.kill();
                server = Server::in_folder(folder.path()).flags(&flags).start();
                until_logged(&server, "no certificate was issued", 1);
                std::fs::remove_file(&switch).unwrap();
            }
            until_logged(&server, "suggests a renewal", 2);
            let https = server.process.listening("edge-0", "rtmps");
            curl(&pebble, https, &["/selvage/admin/"]).well("the console");
            let said = proxy.stdout();
            let after = |word| said.lines().filter_map(move |it| it.strip_prefix(word));
            let first = after("window ").next().unwrap();
            let orders: Vec<_> = after("order ").collect();
            match is_interrupted {
                true => assert_eq!(orders, ["None", first]),
                false => assert_eq!(orders, ["None", first, "None"]),
            }
            assert_eq!(pebble.issued(), 2);
        }
    }
}
