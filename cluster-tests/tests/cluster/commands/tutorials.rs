//! The commands of the tutorials, as written. Those of systemd are left to `tools/package/test`.

mod needs_system {
    use selvage_cluster_tests::lab::browser::{self, playwright};
    use selvage_cluster_tests::lab::pebble::Pebble;
    use selvage_cluster_tests::lab::{PLAYER, Process, SOON, until_ok};

    use crate::commands::manual::{Reader, until_said};

    impl Reader {
        /// The content of the first code block in this language that has these words.
        fn block(&self, language: &str, words: &str) -> &str {
            let blocks = self
                .page
                .split("```")
                .filter_map(|it| it.strip_prefix(language));
            blocks.into_iter().find(|it| it.contains(words)).unwrap()
        }

        fn browse(&self, script: &str) {
            let browser = Process::converse("playwright", &self.host.place(&playwright(script)));
            browser.wait(PLAYER * 2).well("the browser");
        }

        /// Repeats a command until its output is as wanted.
        #[track_caller]
        fn until_prints(&self, line: &str, is_wanted: impl Fn(&str) -> bool) -> String {
            until_ok(SOON, || match self.start_line(line).wait(SOON) {
                done if is_wanted(&done.stdout) => Ok(done.stdout),
                done => Err(format!("{line}: {}{}", done.stdout, done.stderr)),
            })
        }
    }

    /// Waits for the line, because the addresses on standard output may be read before standard error.
    fn printed(server: &Process, label: &str) -> String {
        until_ok(SOON, || {
            let said = server.stderr();
            let value = said
                .lines()
                .find_map(|line| line.trim().strip_prefix(label));
            value
                .map(|it| it.trim().to_owned())
                .ok_or_else(|| format!("no {label} in {said}"))
        })
    }

    fn plays(url: &str) -> String {
        format!(
            r#"{{ const page = await browser.newPage({{ ignoreHTTPSErrors: true }});
            await page.goto("{url}");
            while (!(await page.locator("video").evaluate((it) => it.currentTime > 0.5 && it.videoWidth > 0))); }}"#
        )
    }

    /// Publishes the reader's file.
    fn encoder(reader: &Reader, url: &str) -> Process {
        reader.start_line(&format!(
            "ffmpeg -re -stream_loop -1 -i FILE.flv -c copy -f flv {url}"
        ))
    }

    #[weight(graphical)]
    #[test]
    fn one_command_leads_to_a_public_site_and_two_more_to_a_service() {
        let mut reader = Reader::of("docs/first-broadcast.md");
        let folder = reader.folder.path().display().to_string();
        let localize = |text: &str| {
            text.replace("tv.example.com", "site.test")
                .replace("/var/lib/selvage", &format!("{folder}/data"))
                .replace("/etc/selvage", &format!("{folder}/etc"))
        };
        reader.page = localize(&reader.page);
        assert_eq!(reader.page.matches("\nsudo ").count(), 3);
        let place = |command| reader.host.place(&command);
        let pebble = Pebble::start_on(&place, ([127, 0, 0, 1], 80).into(), 86_400);
        let authority = format!(
            "SELVAGE_ACME__DIRECTORY={} SELVAGE_ACME__CA={}",
            pebble.directory,
            pebble.ca.display()
        );
        let as_root = |words: &str| {
            reader
                .find(words)
                .replacen("sudo", &format!("env {authority}"), 1)
        };
        let mut serve = reader.start_line(&as_root("sudo selvage serve"));
        serve.listening("edge-0", "rtmps");
        let [key, token, watch, console] =
            ["Stream key", "Token", "Watch", "Console"].map(|it| printed(&serve, it));
        let said = serve.stderr().replace(&key, "KEY").replace(&token, "TOKEN");
        assert!(said.contains(reader.block("text", "OBS")), "{said}");

        let _encoder = encoder(&reader, &format!("rtmps://127.0.0.1:443/live/{key}"));
        // The tutorial has the console's labels in bold.
        let labels: Vec<_> = reader.page.split("**").skip(1).step_by(2).collect();
        reader.browse(&format!(
            r#"{}
            const page = await browser.newPage({{ ignoreHTTPSErrors: true }});
            page.on("dialog", (it) => it.accept());
            await page.goto("{}");
            await page.getByLabel("Admin token").fill("{token}");
            await page.keyboard.press("Enter");
            await page.getByRole("link", {{ name: "main", exact: true }}).click();
            for (const label of {labels:?}) {{
                await sees(page, label);
                if (["Live", "Past broadcasts", "Settings"].includes(label)) await page.locator("nav").getByRole("link", {{ name: label }}).click();
                if (label === "Make private") await page.getByRole("button", {{ name: label }}).click();
            }}"#,
            plays(&watch),
            console.replace("https:", "http:"),
        ));
        serve.terminate();
        serve.wait(SOON).well("serve");

        reader
            .start_line(&as_root("sudo selvage init"))
            .wait(SOON)
            .well("init");
        let unit = include_str!("../../../../tools/package/selvage.service");
        let setting = |key| localize(unit.lines().find_map(|it| it.strip_prefix(key)).unwrap());
        let [directory, command] = ["WorkingDirectory=", "ExecStart=/usr/bin/"].map(setting);
        let mut service = reader.start_line(&format!("env -C {directory} {authority} {command}"));
        service.listening("edge-0", "rtmps");
        assert_eq!(
            printed(&service, "Watch"),
            format!("{watch} (private: viewers need a share link)")
        );
        assert!(service.stderr().contains("Selvage is ready.") && pebble.issued() == 1);
    }

    #[weight(graphical)]
    #[test]
    fn one_server_without_a_domain_streams_to_another_machine_and_takes_a_certificate_file() {
        let server = Reader::of("docs/first-broadcast.md");
        let (address, studio) = (server.host.addr(), server.beside("studio"));
        let mut serve = server.start("selvage serve");
        serve.listening("edge-0", "rtmp");
        let [obs, key, watch] = ["OBS server", "Stream key", "Watch"].map(|it| printed(&serve, it));
        assert_eq!(obs, format!("rtmp://{address}:1935/live"));
        let first = encoder(&studio, &format!("{obs}/{key}"));
        studio.browse(&plays(&watch));
        server.until_prints("selvage record list", |it| it.contains("live/main"));
        drop(first);
        serve.kill();

        let config = Reader::of("docs/https.md")
            .block("toml", "rtmps")
            .replace("/etc/selvage", ".");
        let config = config.replace("tv.example.com", &address.to_string());
        std::fs::write(server.folder.path().join("selvage.toml"), config).unwrap();
        let certificate = format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=tv -addext subjectAltName=IP:{address} \
             -keyout privkey.pem -out fullchain.pem"
        );
        server.start_line(&certificate).wait(SOON).well("openssl");
        let checked = server
            .start_line("selvage serve --check")
            .wait(SOON)
            .well("--check");
        assert!(!checked.stderr.contains("warning"), "{}", checked.stderr);
        let mut again = server.start("selvage serve");
        again.listening("edge-0", "rtmps");
        let [obs, watch, console] =
            ["OBS server", "Watch", "Console"].map(|it| printed(&again, it));
        assert_eq!(watch, format!("https://{address}/live/main"));
        let _encoder = encoder(&studio, &format!("{obs}/{key}"));
        let [live, recorded] =
            [watch.clone(), watch.replace("/live/", "/recordings/live/")].map(|it| plays(&it));
        let token = printed(&serve, "Token");
        studio.browse(&format!(
            r#"{recorded}{live}
            const page = await browser.newPage({{ ignoreHTTPSErrors: true }});
            await page.goto("{console}");
            await page.getByLabel("Admin token").fill("{token}");
            await page.keyboard.press("Enter");
            await sees(page, "live/main");"#
        ));
    }

    #[weight(graphical)]
    #[test]
    fn only_users_of_the_back_office_watch() {
        let reader = Reader::of("docs/members-site.md");
        for (file, language, words) in [
            ("selvage.toml", "toml", "tokens"),
            ("office.py", "python", "sign"),
        ] {
            std::fs::write(
                reader.folder.path().join(file),
                reader.block(language, words),
            )
            .unwrap();
        }
        reader.run("openssl");
        reader.run("chmod");
        let mut serve = reader.start("selvage serve");
        serve.listening("edge-0", "rtmp");
        let _encoder = reader.start_line(
            &reader
                .find("ffmpeg")
                .replace("KEY", &printed(&serve, "Stream key")),
        );
        let _office = reader.start("python3");
        let expect = |target: &str, status: &str| {
            let line =
                format!("curl -s --noproxy '*' -m 5 -o /dev/null -w '%{{http_code}}' {target}");
            reader.until_prints(&line, |it| it == status);
        };
        expect("-u amy:wrong http://127.0.0.1:8000/", "401");
        let stream = "http://127.0.0.1:1935/live/main.flv";
        expect(stream, "403");
        for arguments in ["'live/other', 600", "'live/main', -600"] {
            let line =
                format!("python3 -c \"import office; print(office.sign('amy', {arguments}))\"");
            let token = reader.start_line(&line).wait(SOON).well("sign").stdout;
            expect(&format!("{stream}?token={}", token.trim()), "403");
        }
        let script = r#"const page = await browser.newPage({ httpCredentials: { username: "amy", password: "correct-horse" } });
            await page.goto("http://127.0.0.1:8000/");
            const video = page.frameLocator("iframe").locator("video");
            while (!(await video.evaluate((it) => it.currentTime > 0.5 && it.videoWidth > 0)));
            console.log("plays");
            await told();"#;
        let mut browser = Process::converse("playwright", &reader.host.place(&playwright(script)));
        browser::until_said(&mut browser, "plays");
        assert!(reader.run("selvage clients").stdout.contains("amy"));
        browser.say("");
        browser.wait(PLAYER).well("the browser");
    }

    #[weight(graphical)]
    #[test]
    fn a_cluster_on_three_machines_survives_the_loss_of_an_origin() {
        let first = Reader::of("docs/first-cluster.md");
        let mut machines = [first.beside("second"), first.beside("third"), first];
        let mut page = machines[0].page.replace(
            "/etc/selvage",
            machines[0].folder.path().join("etc").to_str().unwrap(),
        );
        for (machine, number) in machines.iter().zip(1..) {
            page = page.replace(
                &format!("10.0.0.{number}"),
                &machine.host.addr().to_string(),
            );
        }
        machines.iter_mut().for_each(|it| it.page.clone_from(&page));
        let first = &machines[0];
        first.run("selvage init");
        let etc = first.folder.path().join("etc");
        let mut origins = [0, 1, 2].map(|it| {
            machines[it].start(&format!(
                "selvage origin --config {}/origin-{it}",
                etc.display()
            ))
        });
        // Machines have names of their own.
        let edge = |it: usize| {
            machines[it].start_line(&format!("{} --id edge-{it}", first.find("selvage edge")))
        };
        let _edges = [0, 1, 2].map(edge);
        let line = |words: &str| {
            format!(
                "{} {}",
                first.find("export").replace("export", "env"),
                first.find(words)
            )
        };
        first.until_prints(&line("selvage nodes"), |it| {
            it.matches(" up").count() == 6 && it.contains("leader")
        });
        let key = first
            .start_line(&line("selvage key"))
            .wait(SOON)
            .well("key new")
            .stdout;
        let mut encoder = first.start_line(&first.find("ffmpeg").replace("KEY", key.trim()));
        let mut player = first.start("ffplay");
        until_said(&player, "Video: h264");
        let json = line("selvage streams --json");
        let listed = first.until_prints(&json, |it| it.contains("\"origin\":\"origin-"));
        let lost = (0..3)
            .find(|it| listed.contains(&format!("\"origin-{it}\"")))
            .unwrap();
        origins[lost].kill();
        machines[lost].until_prints(&line("selvage streams --admin"), |it| {
            it.contains("live/main")
        });
        let has_moved = |it: &str| {
            it.contains("\"origin\":\"origin-")
                && !it.contains(&format!("origin-{lost}"))
                && it.contains("\"viewers\":1")
        };
        machines[(lost + 1) % 3].until_prints(&json, has_moved);
        assert!(encoder.ended().is_none() && player.ended().is_none());
    }

    #[weight(graphical)]
    #[test]
    fn two_windows_chat_and_react_beside_a_webcast() {
        let reader = Reader::of("docs/shared-objects.md");
        let save = |name, text| std::fs::write(reader.folder.path().join(name), text).unwrap();
        save("webcast.toml", reader.block("toml", "claps"));
        save("webcast.html", reader.block("html", "video"));
        let mut dev = reader.start("selvage dev --edges");
        dev.listening("edge-1", "rtmp");
        let _encoder = reader.start("ffmpeg");
        let _site = reader.start("python3");
        reader.until_prints(
            "curl -s --noproxy '*' http://127.0.0.1:8000/webcast.html",
            |it| it.contains("video"),
        );
        let script = playwright(
            r##"const [amy, bob] = await Promise.all(["Amy", "Bob"].map(async (name) => {
                const page = await browser.newPage();
                page.on("pageerror", (error) => { throw error; });
                await page.goto("http://127.0.0.1:8000/webcast.html");
                await page.locator("#claps").click({ clickCount: 5 });
                await page.getByLabel("Name").fill(name);
                await page.getByLabel("Message").fill(`<b>${name} was here</b>`);
                await page.keyboard.press("Enter");
                return page;
            }));
            for (const page of [amy, bob]) {
                for (const text of ["👏 10", "2 here. Amy, Bob", "Amy: <b>Amy was here</b>", "Bob: <b>Bob was here</b>"]) await sees(page, text);
                await page.waitForFunction(() => document.querySelector("video").currentTime > 0.5);
            }
            await bob.close();
            await sees(amy, "1 here. Amy");
            console.log("moderate");
            await amy.locator("#chat p").first().waitFor({ state: "detached" });"##,
        );
        let mut browser = Process::converse("playwright", &reader.host.place(&script));
        selvage_cluster_tests::lab::browser::until_said(&mut browser, "moderate");
        let without_key = reader
            .find("selvage so set 'rtmp")
            .replace("key=", "nothing=");
        assert!(!reader.start_line(&without_key).wait(SOON).status.success());
        reader.run("selvage so set 'rtmp");
        browser.wait(PLAYER * 2).well("the browser");
    }

    #[weight(graphical)]
    #[test]
    fn two_windows_count_every_click() {
        let reader = Reader::of("docs/shared-objects.md");
        let mut dev = reader.start("selvage dev --origins");
        dev.listening("edge-1", "rtmp");
        std::fs::write(
            reader.folder.path().join("counter.html"),
            reader.block("html", "output"),
        )
        .unwrap();
        let _site = reader.start("python3");
        reader.until_prints(
            "curl -s --noproxy '*' http://127.0.0.1:8000/counter.html",
            |it| it.contains("button"),
        );
        reader.browse(
            r#"await Promise.all([1, 2].map(async () => {
                const page = await browser.newPage();
                await page.goto("http://127.0.0.1:8000/counter.html");
                await page.getByRole("button").click({ clickCount: 10 });
                await sees(page.locator("output"), "20");
            }));"#,
        );
        assert!(
            reader
                .run("selvage so get --persistent")
                .stdout
                .contains("20")
        );
        std::fs::write(
            reader.folder.path().join("selvage.toml"),
            reader.block("toml", "pages"),
        )
        .unwrap();
        reader
            .start_line("selvage serve --check")
            .wait(SOON)
            .well("--check");
    }
}
