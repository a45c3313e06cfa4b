//! The client examples of the previous release run with today's libraries.

use std::process::Command;

use selvage_cluster_tests::lab::{Cluster, Process, SOON, until};
use selvage_cluster_tests::target::target_dir;

/// `cluster-tests/releases/examples` has built the program.
#[test]
fn the_rust_example_of_the_previous_release_shares_a_score() {
    let cluster = Cluster::start(1, 2);
    let program = target_dir().join("releases/examples/score");
    assert!(program.is_file(), "score is missing: use cluster-tests/run");
    let start = |edge: usize, team: &str| {
        let url = format!("rtmp://{}/score", cluster.edges[edge].addr);
        Process::spawn("score", Command::new(&program).args([&url, team]))
    };
    let home = start(0, "home");
    until("the first write is answered", SOON, || {
        home.stdout().contains("we: home = ")
    });
    let _guests = start(1, "guests");
    until("the second write arrives", SOON, || {
        home.stdout().contains("others: guests = Some(Number(1.0))")
    });
}

mod needs_system {
    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::peer::publish;
    use selvage_cluster_tests::lab::release::Release;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};
    use serde_json::json;

    /// The pages of the previous release's manual with examples, the beginning of each example, and a condition that holds after it.
    #[rustfmt::skip]
    const EXAMPLES: [(&str, &str, &str); 7] = [
        ("client/web/README.md", "js\nimport", "video.currentTime > 0.5"),
        ("docs/shared-objects.md", "html\n<video", "video.currentTime > 0.5"),
        ("docs/shared-objects.md", "js\nconst stream", "(await fetch('/live/camera/index.m3u8')).ok"),
        ("docs/shared-objects.md", "js\nconst connection", "connection.connected"),
        ("docs/shared-objects.md", "js\nconst room", "likes > 0 && room.data.topic === 'Weaving' && room.presence.length === 1"),
        ("docs/shared-objects.md", "js\nconst best", "best === score && board.data.best === score"),
        ("docs/shared-objects.md", "html\n<!doctype", "output.textContent === '1' || void (window.clicked ??= button.onclick())"),
    ];

    /// The elements and variables that the manual's fragments take for granted.
    const CONTEXT: &str = r#"
        const { MultiConnection, NetConnection, NetStream, SharedObject } = await import("/selvage/client/index.js");
        document.body.innerHTML = "<video id=video muted></video><button></button><output></output>";
        const connection = new NetConnection();
        await connection.connect(`ws://${location.host}/live`);
        const [board, score] = [SharedObject.getRemote("board"), 7];
        await board.connect(connection);"#;

    /// The script of a code block, with the servers of the test. Its imports become dynamic, and stay checked by their use.
    fn script_of(block: &str, [one, other]: [String; 2]) -> String {
        let code = block.split_once('\n').unwrap().1;
        let code = code
            .split_once("<script type=\"module\">")
            .map_or(code, |it| it.1);
        let mut code = code.replace("</script>", "").replace("import {", "const {");
        for (written, used) in [
            ("wss://edge-0.example.com", format!("ws://{one}")),
            ("wss://edge-1.example.com", format!("ws://{other}")),
            ("HOST:1935", one.clone()),
            ("localhost:1935", one.clone()),
            ("127.0.0.1:1935", one),
            ("127.0.0.1:1936", other),
            ("@selvage/client", "/selvage/client/index.js".to_owned()),
            ("} from \"", "} = await import(\"".to_owned()),
            ("index.js\";", "index.js\");".to_owned()),
        ] {
            code = code.replace(written, &used);
        }
        code
    }

    #[weight(graphical)]
    #[test]
    fn the_javascript_examples_of_the_previous_release_do_their_job() {
        let cluster = Cluster::start(1, 2);
        let _publisher = publish(Fixture::H264, &cluster.url(0, "live", "a"));
        let edges = [0, 1].map(|edge: usize| cluster.edges[edge].addr.to_string());
        let scripts = EXAMPLES.map(|(page, start, condition)| {
            let text = Release::previous().file(page);
            let block = text.split("```").find(|block| block.starts_with(start));
            let block = block.unwrap_or_else(|| panic!("{page} has no example {start:?}"));
            let example = script_of(block, edges.clone());
            format!(
                "(async () => {{ {CONTEXT} {{ {example}
                    while (!({condition})) await new Promise((done) => setTimeout(done, 50));
                }} }})()"
            )
        });
        let (scripts, edge) = (json!(scripts), &edges[0]);
        let browser = browse(&format!(
            r#"const context = await browser.newContext({{ permissions: ["camera", "microphone"] }});
            for (const [number, script] of {scripts}.entries()) {{
                console.log("example", number);
                const page = await context.newPage();
                page.on("pageerror", (error) => {{ throw error; }});
                await page.goto("http://{edge}/selvage/client/index.js");
                await page.evaluate(script);
                await page.close();
            }}"#
        ));
        browser.wait(PLAYER * 2).well("the browser");
    }
}
