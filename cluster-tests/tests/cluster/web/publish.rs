//! The page that publishes a camera.

mod needs_system {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};

    #[weight(graphical)]
    #[test]
    fn a_camera_at_one_edge_plays_at_another() {
        let cluster = Cluster::start(1, 2);
        let script = r#"
            const context = await browser.newContext();
            const camera = await context.newPage();
            await camera.goto("http://ONE/selvage/publish");
            await camera.getByLabel("Stream").fill("live/camera");
            await camera.getByRole("button", { name: "Start" }).click();
            await sees(camera, "You are live.");
            const viewer = await context.newPage();
            await viewer.goto("http://OTHER/live/camera");
            await viewer.waitForFunction(() => document.querySelector("video").currentTime > 1);
            await camera.bringToFront();
            await camera.getByRole("button", { name: "Stop" }).click();
            await sees(camera, "You are not live any more.");
            console.log("done");"#;
        let [one, other] = [0, 1].map(|edge: usize| cluster.edges[edge].addr.to_string());
        let pages = browse(&script.replace("ONE", &one).replace("OTHER", &other));
        assert_eq!(pages.wait(PLAYER * 3).well("the pages").stdout, "done\n");
    }
}
