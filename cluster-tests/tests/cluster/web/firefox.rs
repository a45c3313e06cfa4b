//! The viewers' page in Firefox. Playwright cannot drive Debian's build, so the script speaks `WebDriver BiDi` itself.

mod needs_system {
    use selvage_cluster_tests::lab::browser::{Firefox, Libraries};
    use selvage_cluster_tests::lab::cluster::Node;
    use selvage_cluster_tests::lab::fixture::Fixture;
    use selvage_cluster_tests::lab::peer::{program, publish};
    use selvage_cluster_tests::lab::{Cluster, PLAYER, Process};

    /// Takes the URL of the browser and those of the pages as arguments.
    const SCRIPT: &str = r##"
        const [endpoint, ...urls] = process.argv.slice(1);
        const socket = new WebSocket(`${endpoint}/session`);
        const waiting = [];
        socket.onmessage = ({ data }) => waiting[JSON.parse(data).id]?.(JSON.parse(data));
        const ask = async (method, params) => {
            const answer = await new Promise((resolve) => socket.send(JSON.stringify({ id: waiting.push(resolve) - 1, method, params })));
            if (answer.type !== "success" || answer.result.type === "exception") throw new Error(JSON.stringify(answer));
            return answer.result;
        };
        // Runs in the page.
        const watch = async () => {
            const [find, deadline] = [(selector) => document.querySelector(selector), Date.now() + 60000];
            const state = () => {
                const { paused, seeking, readyState, currentTime, videoWidth, mozHasAudio, error, played, buffered } = find("video");
                const ranges = [played, buffered].map((all) => Array.from(all, (_, at) => [all.start(at), all.end(at)]));
                return JSON.stringify({ paused, seeking, readyState, currentTime, videoWidth, mozHasAudio, error: error?.message, ranges });
            };
            const until = async (what, holds) => {
                while (!holds()) {
                    if (Date.now() > deadline) throw new Error(`${location}: ${what}: ${state()}: ${document.body.innerText}`);
                    await new Promise((resolve) => setTimeout(resolve, 100));
                }
            };
            const plays = (what, mark) => until(what, () => {
                const { played, videoWidth, mozHasAudio } = find("video");
                const seconds = Array.from(played, (_, at) => played.end(at) - played.start(at)).reduce((sum, it) => sum + it, 0);
                return !find(mark).hidden && videoWidth && mozHasAudio && seconds > 1;
            });
            await plays("live", "#live");
            await until("the recording", () => !find("#back").hidden);
            find("#back").click();
            await plays("rewound", "#leave");
            return find("#protocol").value;
        };
        socket.onopen = async () => {
            await ask("session.new", { capabilities: {} });
            const [{ context }] = (await ask("browsingContext.getTree", {})).contexts;
            for (const url of urls) {
                await ask("browsingContext.navigate", { context, url, wait: "complete" });
                const { result } = await ask("script.evaluate", { expression: `(${watch})()`, target: { context }, awaitPromise: true });
                console.log(result.value);
            }
            process.exit(0);
        };"##;

    #[weight(graphical)]
    #[test]
    fn firefox_plays_and_rewinds_with_and_without_the_libraries() {
        let site = Cluster::plan(1, 1).start();
        let config = Libraries::Absent.config("");
        let origins = [site.origins[0].addr];
        let bare = Node::edge(1, &origins, &["--config", config.to_str().unwrap()]);
        let _publisher = publish(Fixture::H264, &site.url(0, "live", "rec"));
        let firefox = Firefox::start();
        let mut node = program("node", "nodejs");
        node.args(["--eval", SCRIPT, &firefox.endpoint]);
        // The queries differ, so that each URL loads a new page.
        node.arg(format!("http://{}/live/rec", site.public(0)));
        node.arg(format!("http://{}/live/rec?again#hls", site.public(0)));
        node.arg(format!("http://{}/live/rec", bare.addr));
        let said = Process::spawn("node", &node).wait(PLAYER * 3);
        assert_eq!(said.well("the script").stdout, "flv\nhls\nflv\n");
    }
}
