//! Long chats and past chats leave the Raft state, and lose no line.

use std::path::PathBuf;
use std::time::Duration;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{PLAYER, Process, until, until_costly};
use serde_json::json;

use super::{Show, post};

/// An origin sweeps every 30 s.
const SWEPT: Duration = Duration::from_secs(90);

/// The files of the pages at an origin.
fn pages(origin: &Node) -> Vec<PathBuf> {
    let below = |folder: PathBuf| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
    };
    below(origin.data().join("apps/.chats"))
        .flat_map(below)
        .flat_map(below)
        .collect()
}

#[test]
fn a_long_chat_is_whole_after_a_dead_origin_a_damaged_file_and_its_end() {
    let mut show = Show::start(3, &json!({}));
    show.start_poll();
    show.site.origins[2].process.kill();
    // Together, the lines are larger than a shared object.
    let texts = Vec::from_iter((0..1_000).map(|number| format!("{number:04}{}", "😀".repeat(290))));
    for (number, text) in texts.iter().enumerate() {
        let command = json!({"do": "say", "name": "Amy", "text": text});
        until("the chat takes a line", PLAYER, || {
            post(
                show.site.public(number % 2),
                &show.moderator,
                "Amy",
                command.clone(),
            )
            .0 == 200
        });
    }
    let is_whole = |show: &Show| {
        let (_, chat) = show
            .api()
            .ask("GET /broadcasts/latest/chat?stream=live/main");
        // A request that was repeated may have left its line twice.
        let lines = chat["lines"]
            .as_array()?
            .iter()
            .map(|line| line["text"].as_str().unwrap());
        let lines = std::collections::BTreeSet::from_iter(lines);
        assert!(lines.into_iter().eq(texts.iter().map(String::as_str)));
        assert!(chat["trimmed"] == false && chat["polls"][0]["question"] == "More?");
        Some(())
    };
    until_costly("the running chat is exported", PLAYER, || is_whole(&show));

    show.site.origins[2].start_again();
    std::fs::write(&pages(&show.site.origins[0])[0], "{}").unwrap();
    show.api()
        .must("POST /broadcasts/latest/end?stream=live/main");
    until("the chat leaves the Raft state", SWEPT, || {
        show.stored_bytes() == 0
    });
    until_costly("the past chat is exported", PLAYER, || is_whole(&show));

    let origin = show.site.origins[0].addr.to_string();
    let status = Process::selvage("cluster", ["cluster", "wait", "--origin", &origin]);
    status.wait(SWEPT).well("cluster wait");
    let counts = Vec::from_iter(show.site.origins.iter().map(|origin| pages(origin).len()));
    assert!(counts[0] > 2 && counts == [counts[0]; 3], "{counts:?}");

    show.api().must("DELETE /channels/main");
    // Any origin may have handled the deletion. That origin removes the chat's files at once, and the others at their next sweep.
    let (origins, is_clean) = (&show.site.origins, |origin: &Node| pages(origin).is_empty());
    assert!(origins.iter().any(is_clean));
    until("the other origins remove their files", SWEPT, || {
        origins.iter().all(is_clean)
    });
}
