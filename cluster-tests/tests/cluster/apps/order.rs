//! What an application has seen is the same with and without the loss of its origin.

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::{SOON, until};

use super::with_scripts;

/// Keeps what is said, once each.
const SCRIPT: &str = "
application.onAppStart = function() { this.log = SharedObject.get('log', true); }
Client.prototype.say = function(text) {
    var log = application.log;
    log.lock();
    var number = log.size();
    for (var i = 0; i < number; i++) if (log.getProperty('e' + i) == text) number = i;
    log.setProperty('e' + number, text);
    log.unlock();
    application.broadcastMsg('said', number);
    return text;
}
Client.prototype.read = function() {
    var all = [];
    for (var i = 0; i < application.log.size(); i++) all.push(application.log.getProperty('e' + i));
    return all.join(' ');
}
";

/// Words that are said, one after the other, by clients at three edges.
const WORDS: usize = 24;

/// What the application has kept. Its origin is killed in the middle, if that is wanted.
fn said(is_killed: bool) -> String {
    let mut cluster = with_scripts(3, 3, &[("chat", SCRIPT)], "", "");
    let callers = [0, 1, 2].map(|edge| {
        let url = format!("rtmp://{}/chat", cluster.edges[edge].addr);
        let caller = Caller::connect(&url, "x");
        until("the client is connected", SOON, || caller.has("connected"));
        caller
    });
    for word in 0..WORDS {
        if is_killed && word == WORDS / 2 {
            let mut origins = cluster.origins.iter_mut();
            let home = origins.find(|it| it.process.stderr().contains("application started"));
            home.expect("an origin runs the application").process.kill();
        }
        // A call that is under way when the origin is lost fails, and is made again.
        let (caller, text) = (&callers[word % 3], format!("w{word}"));
        until(&text, SOON, || {
            let answers = || {
                let heard = caller.heard();
                heard.iter().filter(|line| line.starts_with("say ")).count()
            };
            let before = answers();
            caller.call("say", [text.as_str().into()]);
            until("an answer", SOON, || answers() > before);
            caller.has(&format!("say = {text:?}"))
        });
    }
    for caller in &callers {
        let heard: Vec<usize> = caller
            .heard()
            .iter()
            .filter_map(|line| line.strip_prefix("said ")?.parse().ok())
            .collect();
        assert!(heard.is_sorted(), "one order for all: {heard:?}");
        assert!(!caller.heard().iter().any(|line| line.starts_with("closed")));
    }
    callers[0].call("read", []);
    let read = || {
        let heard = callers[0].heard().into_iter();
        let mut lines = heard.filter_map(|line| line.strip_prefix("read = ").map(str::to_owned));
        lines.next()
    };
    until("the application tells what it has kept", SOON, || {
        read().is_some()
    });
    read().unwrap()
}

#[test]
fn the_log_of_events_is_the_same_with_and_without_a_kill() {
    let undisturbed = said(false);
    assert_eq!(undisturbed.split(' ').count(), WORDS);
    assert_eq!(said(true), undisturbed);
}
