//! The web pages of an edge, in a browser.

use selvage_cluster_tests::lab::browser::{browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{Cluster, PLAYER};

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn visitors_of_two_edges_see_each_others_changes() {
        let cluster = Cluster::start(1, 2);
        let [one, other] = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
        let script = r#"
            const open = async (edge) => {
                const page = await browser.newPage({ viewport: { width: 800, height: 700 } });
                page.on("pageerror", (error) => { throw error; });
                await page.goto(`http://${edge}/`);
                await page.getByRole("link", { name: "Shared objects" }).click();
                await page.getByLabel("Application").fill("chat/room1");
                await page.getByLabel("Object").fill("users");
                await page.getByRole("button", { name: "Open" }).click();
                await sees(page, `Connected to ${edge}.`);
                return page;
            };
            const set = async (page, slot, value) => {
                await page.getByLabel("Slot").fill(slot);
                await page.getByLabel("Value").fill(value);
                await page.keyboard.press("Enter");
            };
            const [amy, bob] = [await open("ONE"), await open("OTHER")];
            await set(amy, `<img src=x onerror="alert(1)">`, '{"age": 30}');
            await sees(amy, "success");
            await sees(bob, `<img src=x onerror="alert(1)">`);
            await sees(bob, '{"age":30}');
            await set(bob, "\u202ename", "x".repeat(200));
            await sees(amy, "x".repeat(200));
            await bob.getByRole("button", { name: "Remove <img" }).click();
            await sees(amy, "delete");
            if (process.env.SHOT) {
                await set(bob, "topic", "Weaving");
                await sees(amy, "Weaving");
                await amy.screenshot({ path: process.env.SHOT + "wide.png" });
                await amy.setViewportSize({ width: 360, height: 700 });
                await amy.screenshot({ path: process.env.SHOT + "narrow.png" });
            }
            console.log("done", new URL(amy.url()).search);"#;
        let script = script
            .replace("ONE", &one.to_string())
            .replace("OTHER", &other.to_string());
        let said = browse(&script).wait(PLAYER * 3).well("the pages").stdout;
        assert_eq!(said.trim(), "done ?app=chat%2Froom1&object=users");
    }

    #[weight(graphical)]
    #[test]
    fn a_page_goes_on_when_its_edge_has_restarted() {
        let origin = Node::origin(0);
        let mut edge = Node::lasting_edge(0, &[origin.addr], &[]);
        let script = r#"
            const page = await browser.newPage();
            await page.goto("http://EDGE/selvage/objects?app=chat&object=users");
            await sees(page, "Connected to EDGE.");
            console.log("open");
            await sees(page, "The connection was lost");
            await page.getByLabel("Slot").fill("amy");
            await page.getByLabel("Value").fill("was away");
            await page.getByRole("button", { name: "Set" }).click();
            console.log("written");
            await sees(page, "Connected to EDGE.");
            await sees(page, "success");
            console.log("done");"#;
        let mut browser = browse(&script.replace("EDGE", &edge.addr.to_string()));
        until_said(&mut browser, "open");
        edge.process.kill();
        until_said(&mut browser, "written");
        edge.start_again();
        let said = browser.wait(PLAYER).well("the page").stdout;
        assert!(said.contains("done"), "{said}");
    }
}
