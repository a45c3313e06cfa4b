//! The scripts that fuzzing begins with run as far as they can without clients.

use std::path::Path;

use selvage_script::{Action, Event, Idle, Isolate, Scripts};

#[test]
fn scripts_of_the_corpus_start() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/fuzz/corpus/script");
    let mut count = 0;
    for file in std::fs::read_dir(corpus).unwrap() {
        let path = file.unwrap().path();
        let source = std::fs::read(&path).unwrap();
        let scripts = Scripts::files([("main.asc".to_owned(), source)]);
        let mut isolate = Isolate::start(crate::setup("a/b", scripts), Box::new(Idle)).unwrap();
        isolate.handle(Event::Start, 0);
        isolate.handle(Event::Timer, 10_000);
        while let Some(action) = isolate.poll_action() {
            assert!(!matches!(action, Action::Failed(_)), "{path:?}: {action:?}");
        }
        count += 1;
    }
    assert!(count > 0);
}
