//! The shared secret on real connections.

use tempfile::NamedTempFile;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use super::*;

const OLD: &str = "the old secret of the cluster";
const NEW: &str = "the new secret of the cluster";

/// Settings with a file of these lines. No timeout ends a test.
fn with(lines: &[&str], secret_optional: bool) -> (Settings, NamedTempFile) {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let settings = Settings {
        secret_file: (!lines.is_empty()).then(|| SecretFile::new(file.path().into())),
        secret_optional,
        connect_timeout: Duration::from_secs(3600),
        ..Settings::default()
    };
    (settings, file)
}

async fn serving(settings: &Settings) -> (Address, Admission) {
    let (listener, address) = tcp().await;
    let admission = Admission::new(settings);
    serve(listener.with_admission(admission.clone()));
    (address, admission)
}

/// The channel after one call, or what the client reports.
async fn call(address: &Address, settings: &Settings) -> Result<Channel, String> {
    let channel = dial(address, settings, None).await;
    let channel = channel.map_err(|error| refusal(&error).unwrap())?;
    assert!(ask(&channel).await.unwrap().status().is_success());
    Ok(channel)
}

#[tokio::test]
async fn nodes_connect_if_they_share_a_secret_or_it_is_optional() {
    let (none, old, both, new): (&[_], &[_], &[_], &[_]) = (&[], &[OLD], &[OLD, NEW], &[NEW]);
    let required = "the origin requires the link secret";
    // `Ok` has the number of links without a secret.
    for (client, server, expected) in [
        ((old, false), (old, false), Ok(0)),
        ((old, false), (both, false), Ok(0)),
        ((both, false), (new, false), Ok(0)),
        ((old, true), (old, false), Ok(0)),
        ((old, false), (old, true), Ok(0)),
        ((old, true), (none, true), Ok(1)),
        ((none, false), (old, true), Ok(1)),
        ((none, false), (old, false), Err(required)),
        ((none, false), (none, false), Err(required)),
        ((old, false), (none, false), Err("has no link secret")),
        ((old, false), (new, false), Err("wrong link secret")),
        ((old, true), (new, true), Err("wrong link secret")),
    ] {
        let (ours, theirs) = (with(client.0, client.1), with(server.0, server.1));
        let (address, admission) = serving(&theirs.0).await;
        match (call(&address, &ours.0).await, expected) {
            (Ok(_open), Ok(count)) => assert_eq!(admission.without_secret(), count),
            (Err(error), Err(why)) => assert!(error.contains(why), "{error}"),
            (other, _) => panic!("{client:?} to {server:?}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_recorded_exchange_has_no_secret_and_convinces_neither_end() {
    let (settings, _file) = with(&[OLD], false);
    let (address, _) = serving(&settings).await;
    let tap = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tapped: Address = tap.local_addr().unwrap().to_string().parse().unwrap();
    let record = async {
        let mut client = tap.accept().await.unwrap().0;
        let mut server = TcpStream::connect(address.to_string()).await.unwrap();
        let (mut up, mut down) = (Vec::new(), Vec::new());
        for (sent, answered) in [(56, 57), (128, 33)] {
            up.extend(pass(&mut client, &mut server, sent).await);
            down.extend(pass(&mut server, &mut client, answered).await);
        }
        (up, down)
    };
    let dialler = Dialler::new(&tapped, &settings, None).unwrap();
    let ((up, down), dialled) = tokio::join!(record, dialler.clone().dial());
    dialled.unwrap();
    for bytes in [&up, &down] {
        assert!(!String::from_utf8_lossy(bytes).contains(OLD));
    }

    let mut server = TcpStream::connect(address.to_string()).await.unwrap();
    server.write_all(&up).await.unwrap();
    let mut answer = Vec::new();
    server.read_to_end(&mut answer).await.unwrap();
    assert_eq!(answer[57..], [0; 33], "refused, and closed");

    let replay = async {
        let mut client = tap.accept().await.unwrap().0;
        client.write_all(&down).await.unwrap();
        client
    };
    let (_open, dialled) = tokio::join!(replay, dialler.dial());
    let error = dialled.unwrap_err();
    assert!(error.to_string().contains("did not prove"), "{error}");
    assert!(refusal(&error).is_some());
}

async fn pass(from: &mut TcpStream, to: &mut TcpStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    from.read_exact(&mut bytes).await.unwrap();
    to.write_all(&bytes).await.unwrap();
    bytes
}

#[tokio::test]
async fn silent_connections_give_way_to_nodes_with_the_secret() {
    crate::descriptors::raise();
    let (settings, _file) = with(&[OLD], false);
    let (address, _) = serving(&settings).await;
    let established = call(&address, &settings).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..limits::HANDSHAKES + 10 {
        silent.push(TcpStream::connect(address.to_string()).await.unwrap());
    }
    call(&address, &settings).await.unwrap();
    ask(&established).await.unwrap();
    assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0, "it is closed");
}

#[tokio::test]
async fn a_connection_that_does_not_finish_its_greeting_is_closed() {
    let settings = Settings {
        connect_timeout: Duration::from_millis(50),
        ..Settings::default()
    };
    let (address, _) = serving(&settings).await;
    for sent in [&b""[..], b"P", handshake::GREETING] {
        let mut peer = TcpStream::connect(address.to_string()).await.unwrap();
        peer.write_all(sent).await.unwrap();
        assert!(!matches!(peer.read(&mut [0]).await, Ok(1..)));
    }
}

#[tokio::test]
async fn the_secret_is_also_required_inside_tls() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let identity = Identity::from_files(authority.sign(dir.path(), "origin")).unwrap();
    let config = tls::server_config(&identity, Clients::Anyone, &[tls::ALPN_H2]).unwrap();
    let (settings, _file) = with(&[OLD], false);
    let (listener, address) = tcp().await;
    let listener = listener.with_tls(config);
    serve(listener.with_admission(Admission::new(&settings)));
    let tls = client(&authority, None, "origin");
    let channel = dial(&address, &settings, Some(&tls)).await.unwrap();
    assert_eq!(peer_seen(&channel).await, seen("true", "0"));
    let channel = connect_tls(&address, &Settings::default(), Some(&tls));
    let response = ask(&channel.unwrap()).await.unwrap();
    assert_eq!(response.headers()["grpc-status"], "16");
}
