//! A page chats and counts through a script while an edge and an origin are killed.

use selvage_cluster_tests::lab::browser::{browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, until};

/// `say` is not idempotent, so a repetition by the client library would show. Only `sayAgain` looks for an earlier attempt.
const SCRIPT: &str = "
application.onAppStart = function () {
    this.users = SharedObject.get('users', false);
    this.chat = SharedObject.get('chat', true);
    this.entered = 0;
};
application.onConnect = function (client, name) {
    client.slot = 'user' + Math.random();
    this.users.setProperty(client.slot, name);
    this.entered++;
    return true;
};
application.onDisconnect = function (client) { this.users.setProperty(client.slot, null); };
Client.prototype.say = function (text) {
    var count = (application.chat.getProperty('count') || 0) + 1;
    application.chat.setProperty('line' + count, text);
    application.chat.setProperty('count', count);
    application.broadcastMsg('said', text);
    return count;
};
Client.prototype.sayAgain = function (text) {
    var count = application.chat.getProperty('count');
    return application.chat.getProperty('line' + count) == text ? count : this.say(text);
};
Client.prototype.entered = function () { return application.entered; };";

const PAGE: &str = r#"
    const page = await browser.newPage();
    page.on("pageerror", (error) => { throw error; });
    page.on("console", (message) => console.log(message.text()));
    await page.exposeFunction("told", told);
    const site = require("http").createServer((_, response) => response.end("chat")).unref();
    await new Promise((done) => site.listen(0, "127.0.0.1", done));
    await page.goto(`http://site.test:${site.address().port}/`);
    await page.evaluate(async () => {
        const { MultiConnection, NetConnection, SharedObject } = await import("http://ONE/selvage/client/index.js");
        const same = (what, found, expected) => {
            if (JSON.stringify(found) !== JSON.stringify(expected)) throw new Error(`${what}: ${JSON.stringify([found, expected])}`);
        };
        await new NetConnection().connect("ws://STRICT/chat").catch(({ code, message }) => console.log(code, message));

        const multi = new MultiConnection();
        multi.awaitOutcomes = true;
        const [heard, statuses, slots, edges] = [[], [], new Set(), new Set()];
        multi.client.said = (text) => heard.push(text);
        multi.addEventListener("netStatus", ({ info }) => statuses.push(info.code));
        const both = new Promise((done) => multi.addEventListener("edge", ({ uri, error }) => error || edges.add(uri).size < 2 || done()));
        await multi.connect(["ws://ONE/chat", "ws://OTHER/chat"], "amy");
        await both;
        const [users, chat, board] = [["users", false], ["chat", true], ["board", true]].map(([name, is]) => SharedObject.getRemote(name, "", is));
        for (const object of [users, chat, board]) {
            object.addEventListener("sync", ({ changes }) => changes.forEach(({ name = "" }) => slots.add(name.replace(/\d.*/, ""))));
            await object.connect(multi);
        }
        const until = (object, holds) => new Promise((done) => {
            object.addEventListener("sync", () => holds(object.data) && done());
            if (holds(object.data)) done();
        });

        const [sent, undecided] = [[], new Set()];
        let clicks = 0;
        const say = async () => {
            const text = `message ${sent.length + 1}`;
            sent.push(text);
            for (let method = "say"; ; method = "sayAgain") {
                try {
                    return same("the script's count", await multi.call(method, text), sent.length);
                } catch (error) {
                    if (error.code !== "NetConnection.Call.Undecided") throw error;
                    undecided.add(text);
                }
            }
        };
        const click = async () => {
            try {
                same("the page's count", await board.update("clicks", (count = 0) => count + 1), clicks + 1);
                clicks++;
            } catch (error) {
                // It was not written, and never will be.
                if (error.code !== "SharedObject.Unavailable") throw error;
            }
        };
        // Both are under way when the test kills a node.
        const through = async (loss) => {
            let isKilled = false;
            const repeat = async (step) => {
                for (let after = 0; after < 10; after += isKilled) {
                    await Promise.all([step(), new Promise((done) => setTimeout(done, isKilled ? 0 : 5))]);
                }
            };
            const busy = Promise.all([repeat(say), repeat(click)]);
            await until(chat, ({ count }) => count >= 5);
            console.log(loss);
            told().then(() => (isKilled = true));
            await busy;
        };

        await through(`kill ${multi.uri}`);
        same("undecided calls after the loss of the edge", [...undecided], []);
        same("broadcasts", heard, sent);
        same("calls of onConnect", await multi.call("entered"), 1);
        await through("kill the origin");
        same("calls of the next onConnect", await multi.call("entered"), 1);
        same("restarts", statuses.filter((code) => code.endsWith("Restarted")).length, 1);
        const isDecided = (text) => !undecided.has(text);
        same("broadcasts", heard.filter(isDecided), sent.filter(isDecided));
        await until(chat, ({ count }) => count >= sent.length);
        same("the chat", Array.from({ length: chat.data.count }, (_, at) => chat.data[`line${at + 1}`]), sent);
        same("users", Object.values(users.data), ["amy"]);
        same("clicks", board.data.clicks, clicks);
        same("slots", [...slots].filter((name) => name).sort(), ["clicks", "count", "line", "user"]);
        console.log("done");
    });"#;

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn a_page_is_one_user_and_loses_no_message_when_an_edge_and_an_origin_are_killed() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("chat")).unwrap();
        std::fs::write(folder.path().join("chat/main.asc"), SCRIPT).unwrap();
        let apps = format!("[apps]\nevent_time = '60s'\nfolder = {:?}", folder.path());
        let mut cluster = Cluster::with_config(3, &apps, 2, "http.pages = ['*']");
        let origins: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
        let strict = Node::edge(2, &origins, &[]);
        let [one, other] = [0, 1].map(|edge| cluster.edges[edge].addr.to_string());
        let script = PAGE.replace("ONE", &one).replace("OTHER", &other);
        let mut page = browse(&script.replace("STRICT", &strict.addr.to_string()));

        until_said(&mut page, "kill ws");
        let used = usize::from(!page.stdout().contains(&format!("kill ws://{one}/")));
        cluster.edges[used].process.kill();
        page.say("killed");
        until_said(&mut page, "kill the origin");
        let mut origins = cluster.origins.iter_mut();
        let holder = origins.find(|it| it.process.stderr().contains("application started"));
        holder.unwrap().process.kill();
        page.say("killed");
        let said = page.wait(PLAYER).well("the page").stdout;
        assert!(said.ends_with("done\n"), "{said}");

        let refusal = format!(
            "NetConnection.Connect.Rejected {}: pages of http://site.test:",
            strict.addr
        );
        assert!(
            said.contains(&refusal) && said.contains("add it to http.pages"),
            "{said}"
        );
        until("the edge logs the page", SOON, || {
            let log = strict.process.stderr();
            log.lines()
                .any(|line| line.contains("http.pages") && line.contains("site.test"))
        });
    }
}
