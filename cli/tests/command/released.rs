//! The released commands, flags and configuration keys. What is listed here is never removed or
//! renamed, since scripts and configuration files use it.

use std::collections::BTreeSet;
use std::process::Command;

use node::config::keys;

/// Command lines, with a value for each flag. Nothing is run: `--help` is added.
const COMMAND_LINES: &[&str] = &[
    "dev --origins 3 --edges 2 --bind 127.0.0.1 --rtmp-port 1935 --rtmps-port 19350 \
     --http-port 8080 --admin-port 9352 --data D --coalesce-ms 20 --shards 1 --trace-frames 100 \
     --log warn",
    "origin --config F --id origin-0 --listen 127.0.0.1:9350 --http 127.0.0.1:9351 \
     --admin 127.0.0.1:9352 --data D --node 1 --peers 1=127.0.0.1:9350,2=127.0.0.1:9360 \
     --join 127.0.0.1:9370 --advertise 127.0.0.1:9350",
    "edge --config F --id edge-0 --origins 127.0.0.1:9350,127.0.0.1:9360 --rtmp 127.0.0.1:1935 \
     --rtmps 127.0.0.1:19350 --rtmfp 127.0.0.1:1935 --http 127.0.0.1:8080 --admin 127.0.0.1:9352 \
     --tls-self-signed --coalesce-ms 20",
    "cluster status --origin 127.0.0.1:9350 --tls-cert F --tls-key F --tls-ca F --tls-name N",
    "cluster add --origin 127.0.0.1:9350 127.0.0.1:9380",
    "cluster remove --origin 127.0.0.1:9350 --force origin-3 4",
    "cluster transfer --origin 127.0.0.1:9350 origin-1",
    "probe live --http 127.0.0.1:8080 --timeout 2s",
    "probe ready",
    "probe startup",
    "drain --admin 127.0.0.1:9352 --token-file F --wait 30s",
    "status --admin 127.0.0.1:9352 --token-file F --json",
    "kick live/a --admin 127.0.0.1:9352 --token-file F --for 10m",
    "key new amy --may publish,play --on live --as live/amy --for 30d --key-file F",
    "key list --json --admin 127.0.0.1:9352 --token-file F",
    "key revoke amy",
    "key rotate amy --grace 1h",
    "trace live/a --admin 127.0.0.1:9352 --token-file F --frames 5",
    "publish film.flv rtmp://127.0.0.1/live/a --app live --stream a --fallback \
     rtmp://127.0.0.1/live/a --insecure --patience 10 --quiet --loop --realtime false",
    "publish film.flv rtmps://127.0.0.1/live/a --ca F",
    "play rtmp://127.0.0.1/live/a -o copy.flv --app live --stream a --fallback \
     rtmp://127.0.0.1/live/a --insecure --patience 10 -q --duration 1 --timeout 30 --linger 5",
    "peer chat rtmfp://127.0.0.1/chat rtmfp://127.0.0.2/chat --name amy --file film.flv \
     --max-peers 8 --patience 10 --insecure --connect \
     0000000000000000000000000000000000000000000000000000000000000000",
    "so watch rtmp://127.0.0.1/chat users --duration 1 --persistent --amf3 --json --all",
    "so get rtmp://127.0.0.1/chat users --insecure --patience 10",
    "so set rtmps://127.0.0.1/chat users bob=null --ca F",
    "so send rtmp://127.0.0.1/chat users hello 1",
    "so trace rtmp://127.0.0.1/chat --name trace --slot a --every 7.5 --duration 1",
    "bench fanout --players 200 --against nginx,srs --srs-bin F --coalesce 0,40 --seconds 20 \
     --bitrate 2500k --join-rate --shards 1 --ramp 250 --frame-traces 0,100 --rounds 3",
    "bench rtmfp --players 8 --bitrate 10M --seconds 20 --secure --tcserver F --handshakes 5 \
     --idle 5000 --shards 1",
    "bench so --writers 1,64 --value 200 --seconds 10 --without-etcd --subscribers 1000 \
     --writes 100",
    "completions bash",
    "man D",
];

const EDGE_KEYS: &str = "
    id origins shards drain_grace
    listen.rtmp listen.rtmps listen.rtmfp listen.http listen.proxy_protocol
    tls.cert tls.key tls.self_signed
    rtmfp.enabled rtmfp.peers rtmfp.developer_key
    play.coalesce play.chunk_size play.linger play.interrupted play.republish_wait play.join_age
    publish.keep publish.wait publish.timeout
    objects.policy objects.last_writer_wins objects.write_wait objects.linger objects.under_way
    objects.read objects.write
    limits.connections limits.connections_per_address limits.streams limits.connect_time";

const ORIGIN_KEYS: &str = "
    id listen http data node drain_grace publish_grace
    cluster.name cluster.peers cluster.join cluster.advertise cluster.heartbeat cluster.election
    cluster.edge_lease cluster.disk_patience cluster.snapshot_entries cluster.rejoin_after
    limits.links limits.streams limits.publications_per_link limits.subscriptions_per_link
    limits.control_per_link limits.backlog_bytes limits.backlog_time limits.backlog_total
    limits.publication_credit";

/// Keys of both roles.
const COMMON_KEYS: &str = "
    link.connect_timeout link.ping_interval link.ping_timeout link.stream_window
    link.connection_window link.frame_size
    link.tls.cert link.tls.key link.tls.ca link.tls.name
    admin.listen admin.token_file metrics.streams log.filter log.format
    trace.endpoint trace.sample trace.clients trace.frames";

#[test]
fn released_command_lines_are_accepted() {
    for line in COMMAND_LINES {
        let parsed = Command::new(env!("CARGO_BIN_EXE_selvage"))
            .args(line.split_whitespace())
            .arg("--help")
            .output();
        let parsed = parsed.expect("the command starts");
        let why = String::from_utf8_lossy(&parsed.stderr);
        assert!(parsed.status.success(), "selvage {line}\n{why}");
    }
}

#[track_caller]
fn assert_known(released: &str, known: &[String]) {
    let known: BTreeSet<_> = known.iter().map(String::as_str).collect();
    let released = released
        .split_whitespace()
        .chain(COMMON_KEYS.split_whitespace());
    let missing: Vec<_> = released.filter(|key| !known.contains(key)).collect();
    assert_eq!(missing, Vec::<&str>::new(), "released keys are missing");
}

#[test]
fn released_keys_of_an_edge_exist() {
    assert_known(EDGE_KEYS, &keys::<edge::Config>());
}

#[test]
fn released_keys_of_an_origin_exist() {
    assert_known(ORIGIN_KEYS, &keys::<origin::Config>());
}
