//! Clients without numbered calls.

use client::{
    Error, NetConnection, NetEvent, NetEvents, ObjectKind, Options, SessionId, SharedObject,
    Target, Value,
};
use selvage_cluster_tests::lab::SOON;

use super::ScriptedCluster;

async fn connect(url: String, options: &Options) -> (NetConnection, NetEvents) {
    let target = Target::connection(&url).unwrap();
    NetConnection::connect(&target, options).await.unwrap()
}

/// Released clients name their session, and nothing else.
#[tokio::test]
async fn the_connections_of_a_released_client_are_one_client_and_get_plain_calls() {
    let setup = ScriptedCluster::start(&["a"]);
    let options = Options::player()
        .with_args(["amy".into()])
        .identify(SessionId(7));
    let (_first, mut events) = connect(setup.url(0, "a"), &options).await;
    let (second, _) = connect(setup.url(1, "a"), &options).await;
    assert_eq!(second.call("add", []).await.unwrap(), 1.0.into());
    assert_eq!(second.call("events", []).await.unwrap(), "+amy".into());
    for expected in [("welcome", "amy".into()), ("added", Value::from(1.0))] {
        let call = async {
            loop {
                if let NetEvent::Call { name, args, .. } = events.next().await.unwrap()
                    && name != "onBWDone"
                {
                    return (name, args);
                }
            }
        };
        let (name, args) = tokio::time::timeout(SOON, call).await.unwrap();
        assert_eq!((name.as_str(), args), (expected.0, vec![expected.1]));
    }
}

#[tokio::test]
async fn updates_over_a_net_connection_lose_nothing_and_report_a_refusal() {
    let setup = ScriptedCluster::start(&["a"]);
    let open = async |edge, name| {
        let (connection, _) = connect(setup.url(edge, "a"), &Options::player()).await;
        let opened = SharedObject::connect(&connection, name, ObjectKind::Temporary).await;
        (opened.unwrap().0, connection)
    };
    let add = |value: Option<&Value>| {
        Value::from(value.and_then(Value::as_f64).unwrap_or_default() + 1.0)
    };
    let click = async |object: &SharedObject| {
        for _ in 0..20 {
            object.update("n", add).await.unwrap();
        }
    };
    let (one, other) = (open(0, "open/clicks").await, open(1, "open/clicks").await);
    tokio::time::timeout(SOON, async { tokio::join!(click(&one.0), click(&other.0)) })
        .await
        .unwrap();
    assert_eq!(one.0.update("n", add).await.unwrap(), 41.0.into());
    other.0.update("n", |_| Value::Null).await.unwrap();
    assert_eq!(one.0.update("n", add).await.unwrap(), 1.0.into());
    let refused = open(0, "closed").await.0.update("n", add).await;
    assert!(
        matches!(&refused, Err(Error::Object(code)) if code == "SharedObject.NoWriteAccess"),
        "{refused:?}"
    );
}
