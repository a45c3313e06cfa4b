//! A refused caller gets SRT's reason, and the operator a log line and a span.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::collector::Collector;
use selvage_cluster_tests::lab::{Cluster, PLAYER, ports, until};
use srt::{CallError, Reason};

use super::caller::Caller;
use super::{publish, url};

const PASSPHRASE: &str = "ten-or-more-s3cret";

#[track_caller]
fn reason(called: Result<Caller, CallError>) -> u32 {
    match called.err() {
        Some(CallError::Refused(Reason(code))) => code,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn each_refusal_has_its_reason_a_log_line_and_a_span() {
    let (collector, folder) = (Collector::start(), tempfile::tempdir().unwrap());
    let file = folder.path().join("passphrase");
    std::fs::write(&file, PASSPHRASE).unwrap();
    let settings = format!(
        "srt.passphrase_file = {file:?}\nlimits.guesses_per_second = 0\npublish.timeout = '60s'\ndrain_grace = '1h'\n{}\n\
         [[access.allow]]\nmay = ['publish']\nkey = 's3cret-key'",
        std::fs::read_to_string(collector.config()).unwrap()
    );
    let mut cluster = Cluster::with_config(1, "", 1, &settings);
    let edge = cluster.srt(0);
    let call = |id| Caller::call(edge, id, Some(PASSPHRASE));
    let holder = call("#!::r=live/taken,m=publish,u=s3cret-key,s=s3cret-key")
        .unwrap()
        .keep();
    for (called, code, line, kind) in [
        (
            Caller::call(edge, "live/a", Some("another-s3cret")),
            10,
            "wrong passphrase",
            "wrong_passphrase",
        ),
        (
            Caller::call(edge, "live/a", None),
            11,
            "The caller has no passphrase",
            "wrong_passphrase",
        ),
        (
            call(""),
            1400,
            "expected one such as live/a?key=KEY",
            "bad_request",
        ),
        (
            call("#!::r=live/a,m=s3cret"),
            1405,
            "#!::r=*/*,m=*",
            "bad_request",
        ),
        (call("live/a"), 1401, "access refused", "no_key"),
        (
            call("live/a?key=s3cret-other"),
            1403,
            "The key is not valid",
            "wrong_key",
        ),
        (
            call("read:live/absent"),
            1404,
            "The stream has no publisher",
            "not_published",
        ),
    ] {
        assert_eq!(reason(called), code, "{line}");
        until(line, PLAYER, || {
            cluster.edges[0].process.stderr().contains(line)
        });
        collector.until(kind, |it| {
            it.attributes.get("error.type").is_some_and(|it| it == kind)
                && it.says("network.protocol.name") == "srt"
        });
    }
    // A claim that takes more than 2 s is answered by a shutdown.
    match call("live/taken?key=s3cret-key") {
        Ok(mut second) => until("the second publisher is closed", PLAYER, || {
            second.step().is_none()
        }),
        refused => assert_eq!(reason(refused), 1409),
    }

    for (options, id, said) in [
        (
            "passphrase=another-s3cret".to_owned(),
            "live/a",
            "BADSECRET",
        ),
        (
            format!("passphrase={PASSPHRASE}"),
            "live/a?key=other",
            "PREDEFINED:403",
        ),
    ] {
        let ended =
            publish(Fixture::H264, &["-v", "verbose"], &url(edge, &options, id)).wait(PLAYER);
        assert!(
            !ended.status.success() && ended.stderr.contains(said),
            "{}",
            ended.stderr
        );
    }

    cluster.edges[0].process.terminate();
    until("a draining edge refuses", PLAYER, || {
        matches!(
            call("read:live/a").err(),
            Some(CallError::Refused(Reason::UNAVAILABLE))
        )
    });
    assert!(!holder.is_closed(), "a running call stays during the drain");
    assert!(!cluster.edges[0].process.stderr().contains("s3cret"));
    assert!(!collector.text().contains("s3cret"));
}

#[test]
fn wrong_passphrases_of_an_address_are_limited_and_srt_can_have_its_own_port() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("passphrase");
    std::fs::write(&file, PASSPHRASE).unwrap();
    let keys = format!(
        "srt.passphrase_file = {file:?}\nlimits.guesses_per_second = 1\nlisten.srt = '{}'",
        ports::free(1)[0]
    );
    let cluster = Cluster::with_config(1, "", 1, &keys);
    let edge = cluster.srt(0);
    assert_ne!(edge, cluster.rtmfp(0));
    let mut reasons =
        (0..200).map(|_| reason(Caller::call(edge, "live/a", Some("another-s3cret"))));
    assert_eq!(reasons.next(), Some(10));
    assert!(reasons.any(|code| code == 1402));
}
