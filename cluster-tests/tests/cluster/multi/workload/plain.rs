//! Clients with a single `NetConnection`. They come and go, share an object between two handles, and give up on requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use client::{Error, NetConnection, ObjectKind, Options, SharedObject, Target};
use selvage_cluster_tests::dice::Dice;
use selvage_cluster_tests::lab::{Cadence, PLAYER};
use serde_json::json;
use tokio::time::timeout;

use super::client::{Command, Outcome};
use super::{OBJECTS, THINK};

pub(super) struct Clients {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Command>>,
}

impl Clients {
    pub(super) fn start(urls: &[String], mut dice: Dice) -> Self {
        let (urls, is_over) = (urls.to_vec(), Arc::<AtomicBool>::default());
        let ends = Arc::clone(&is_over);
        let visits = async move {
            let (mut commands, mut cadence) = (Vec::new(), Cadence::every(THINK * 3));
            while !ends.load(Ordering::Relaxed) {
                cadence.tick_async().await;
                let target = Target::connection(dice.pick(&urls).as_str()).unwrap();
                let visit = timeout(PLAYER, visit(&target, &mut dice, &mut commands));
                // A fault may end a visit with any error.
                let _ = visit
                    .await
                    .expect("a request of a NetConnection never ends");
            }
            commands
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let thread = std::thread::spawn(|| runtime.unwrap().block_on(visits));
        Self { is_over, thread }
    }

    /// Returns their increments. None of these clients is present any more.
    pub(super) fn stop(self) -> Vec<Command> {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

async fn visit(target: &Target, dice: &mut Dice, commands: &mut Vec<Command>) -> Result<(), Error> {
    let options = Options::player().with_patience(Duration::from_secs(2));
    let (connection, _) = NetConnection::connect(target, &options).await?;
    let object = *dice.pick(&OBJECTS);
    let open = || SharedObject::connect(&connection, object, ObjectKind::Persistent);
    let _ = timeout(dice.millis(0, 2), open()).await;
    let ((first, _), (second, _)) = tokio::try_join!(open(), open())?;
    first.set_presence("plain".into()).await?;
    drop(first);
    let outcome = match second.increment("p", 1.0).await {
        Ok(count) => Outcome::Done(json!(count)),
        Err(error) => match error.code() {
            Some("SharedObject.Undecided") | None => Outcome::Undecided,
            Some(code) => Outcome::Refused(code.to_owned()),
        },
    };
    let words = json!({ "op": "increment", "slot": "p", "by": 1 });
    commands.push(Command {
        object,
        words,
        outcome,
    });
    match dice.below(3) {
        0 => connection.close().await?,
        1 => connection.abandon(),
        _ => {}
    }
    Ok(())
}
