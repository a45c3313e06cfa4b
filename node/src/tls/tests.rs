use std::error::Error as _;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;

use super::*;

struct Pair {
    cert: String,
    key: String,
}

fn pair() -> Pair {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    Pair {
        cert: made.cert.pem(),
        key: made.signing_key.serialize_pem(),
    }
}

fn write(dir: &Path, pair: &Pair) -> Files {
    let files = Files {
        cert: dir.join("tls.crt"),
        key: dir.join("tls.key"),
    };
    std::fs::write(&files.cert, &pair.cert).unwrap();
    std::fs::write(&files.key, &pair.key).unwrap();
    files
}

/// Connects a client that trusts only `pem`, and sends data both ways.
async fn trusted(identity: &Arc<Identity>, pem: &str) -> bool {
    let (ours, theirs) = tokio::io::duplex(64 * 1024);
    let acceptor = acceptor(identity, &[]).unwrap();
    let serving = tokio::spawn(async move {
        let mut io = acceptor.accept(theirs).await.ok()?;
        let mut word = [0; 5];
        io.read_exact(&mut word).await.ok()?;
        io.write_all(&word).await.ok()
    });
    let trust = Trust::from_pem(Path::new("trusted.pem"), pem.as_bytes()).unwrap();
    let connector = TlsConnector::from(client_config(&trust, None, &[]).unwrap());
    let name = ServerName::try_from("localhost").unwrap();
    let Ok(mut io) = connector.connect(name, ours).await else {
        return false;
    };
    io.write_all(b"hello").await.unwrap();
    let mut word = [0; 5];
    io.read_exact(&mut word).await.unwrap();
    assert_eq!(serving.await.unwrap(), Some(()));
    &word == b"hello"
}

#[tokio::test]
async fn clients_that_trust_the_development_certificate_can_connect() {
    let identity = Identity::for_development().unwrap();
    assert!(trusted(&identity, &identity.certificate_pem()).await);
    let other = Identity::for_development().unwrap();
    assert!(!trusted(&identity, &other.certificate_pem()).await);
    assert!(matches!(identity.check(), Reloaded::Unchanged));
}

#[tokio::test]
async fn a_new_pair_serves_the_next_handshake_and_a_bad_one_never() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (pair(), pair());
    let identity = Identity::from_files(write(dir.path(), &first)).unwrap();
    assert!(trusted(&identity, &first.cert).await);
    assert!(matches!(identity.check(), Reloaded::Unchanged));

    // The moment when only one of the two files has been replaced.
    write(
        dir.path(),
        &Pair {
            cert: second.cert.clone(),
            key: first.key.clone(),
        },
    );
    assert!(matches!(
        identity.check(),
        Reloaded::Kept(Error::Mismatch { .. })
    ));
    assert!(
        matches!(identity.check(), Reloaded::Unchanged),
        "reported once"
    );
    assert!(trusted(&identity, &first.cert).await);

    write(dir.path(), &second);
    assert!(matches!(identity.check(), Reloaded::Replaced));
    assert!(trusted(&identity, &second.cert).await);
    assert!(!trusted(&identity, &first.cert).await);
    assert_eq!(identity.certificate_pem(), second.cert);

    std::fs::remove_file(dir.path().join("tls.crt")).unwrap();
    assert!(matches!(
        identity.check(),
        Reloaded::Kept(Error::Unreadable { .. })
    ));
    assert!(
        matches!(identity.check(), Reloaded::Unchanged),
        "reported once"
    );
    assert!(trusted(&identity, &second.cert).await);
    write(dir.path(), &first);
    assert!(matches!(identity.check(), Reloaded::Replaced));
    assert!(trusted(&identity, &first.cert).await);
}

#[test]
fn a_key_configured_instead_of_its_file_is_not_repeated() {
    let key = pair().key;
    let body = key.lines().nth(1).unwrap().to_owned();
    let error = tidy(Path::new(&key)).expect_err("it is no path");
    assert!(!format!("{error} {error:?}").contains(&body), "{error}");
}

#[test]
fn a_key_beside_the_certificate_is_not_given_away_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let combined = |pair: Pair| Pair {
        cert: format!("{}{}", pair.key, pair.cert),
        ..pair
    };
    let (first, second) = (pair(), pair());
    let certs = [first.cert.clone(), second.cert.clone()];
    let identity = Identity::from_files(write(dir.path(), &combined(first))).unwrap();
    assert_eq!(identity.certificate_pem(), certs[0]);
    write(dir.path(), &combined(second));
    assert!(matches!(identity.check(), Reloaded::Replaced));
    assert_eq!(identity.certificate_pem(), certs[1]);
}

#[tokio::test(start_paused = true)]
async fn the_watch_follows_the_swap_of_a_symbolic_link() {
    // As Kubernetes does it: tls.crt -> ..data/tls.crt, ..data -> the newest directory.
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (pair(), pair());
    for (name, pair) in [("one", &first), ("two", &second)] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
        write(&dir.path().join(name), pair);
    }
    let link = |to: &str, from: &str| {
        std::os::unix::fs::symlink(to, dir.path().join(from)).unwrap();
    };
    link("one", "..data");
    link("..data/tls.crt", "tls.crt");
    link("..data/tls.key", "tls.key");
    let files = Files {
        cert: dir.path().join("tls.crt"),
        key: dir.path().join("tls.key"),
    };
    let identity = Identity::from_files(files).unwrap();
    let watching = identity.watch(Duration::from_secs(10));
    assert_eq!(identity.certificate_pem(), first.cert);

    link("two", "..tmp");
    std::fs::rename(dir.path().join("..tmp"), dir.path().join("..data")).unwrap();
    let swapped = tokio::time::Instant::now();
    while identity.certificate_pem() != second.cert {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(
        swapped.elapsed() <= Duration::from_secs(12),
        "{:?}",
        swapped.elapsed()
    );
    drop(identity);
    watching.await.unwrap();
}

#[test]
fn every_invalid_file_is_reported_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (good, other) = (pair(), pair());
    let refusal = |cert: &str, key: &str| {
        let files = write(
            dir.path(),
            &Pair {
                cert: cert.into(),
                key: key.into(),
            },
        );
        let error = Identity::from_files(files).expect_err("it is refused");
        error
            .to_string()
            .replace(&format!("{}/", dir.path().display()), "")
    };
    assert_eq!(refusal("", &good.key), "tls.crt contains no certificate");
    assert_eq!(
        refusal(&good.key, &good.key),
        "tls.crt contains no certificate, but a private key; are the two files swapped?"
    );
    let no_key = "tls.key contains no private key (PKCS#8, PKCS#1 or SEC1 in PEM)";
    assert_eq!(refusal(&good.cert, ""), no_key);
    assert_eq!(
        refusal(&good.cert, &good.cert),
        format!("{no_key}, but a certificate; are the two files swapped?")
    );
    let encrypted = good.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    assert_eq!(
        refusal(&good.cert, &encrypted),
        "the private key in tls.key is encrypted; store it without a password: \
         `openssl pkey -in tls.key -out NEW`"
    );
    assert_eq!(
        refusal(&good.cert, &other.key),
        "the key in tls.key does not belong to the certificate in tls.crt"
    );
    let cut = &good.cert[..good.cert.len() / 2];
    assert_eq!(refusal(cut, &good.key), "tls.crt is not valid PEM");
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    assert_eq!(
        refusal(broken, &good.key),
        "the certificate in tls.crt cannot be used"
    );
    let broken = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
    assert_eq!(
        refusal(&good.cert, broken),
        "the key in tls.key cannot be used"
    );
    let large = "x".repeat(1 + (1 << 20));
    assert_eq!(
        refusal(&large, &good.key),
        "tls.crt is larger than 1048576 bytes, which is no certificate or key"
    );
    let files = Files {
        cert: dir.path().join("absent"),
        key: dir.path().join("absent"),
    };
    let absent = Identity::from_files(files).expect_err("there is no such file");
    assert!(absent.to_string().starts_with("cannot read "), "{absent}");
    assert!(absent.source().is_some());
}

#[test]
fn a_name_that_cannot_stand_in_a_certificate_is_refused() {
    assert!(matches!(
        Identity::self_signed(["käse"]),
        Err(Error::SelfSigned { .. })
    ));
}

#[test]
fn the_provider_is_installed_once() {
    install_provider();
    install_provider();
    assert!(CryptoProvider::get_default().is_some());
}

/// All that an error can put into a log: its text, those of its causes, and both for debugging.
fn everything_of(error: &Error) -> String {
    format!("{} {error:?} {error:#?}", crate::failure::chain(error))
}

#[test]
fn no_error_repeats_a_word_of_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let good = pair();
    let body: String = good
        .key
        .lines()
        .filter(|line| !line.contains('-'))
        .collect();
    let mut refused = 0;
    for label in [
        "PRIVATE KEY",
        "RSA PRIVATE KEY",
        "EC PRIVATE KEY",
        "ENCRYPTED PRIVATE KEY",
        "OPENSSH PRIVATE KEY",
        "CERTIFICATE",
        "PARAMETERS",
    ] {
        let key = good.key.replace("PRIVATE KEY", label);
        let joined = key.replace('\n', "");
        let mut forms = vec![
            key.replace("-----BEGIN", "----BEGIN"),
            key.replace(&format!("{label}-----\n"), &format!("{label}\n")),
            joined.replace(&format!("{label}-----"), label),
            joined.replace("-----END", "END"),
            joined.replacen("-----", "", 1),
            key.replace("-----", "\u{2014}"),
            key.replace('=', "*").replace('M', "\u{e9}"),
            key.replace('\n', "\n> "),
            key.clone(),
            joined.clone(),
            body.clone(),
        ];
        forms.extend((1..joined.len()).step_by(7).map(|cut| joined[..cut].into()));
        forms.extend((1..key.len()).step_by(7).map(|cut| key[cut..].into()));
        for form in forms {
            let cert = good.cert.clone();
            let as_key = write(dir.path(), &Pair { cert, key: form });
            let as_cert = Files {
                cert: as_key.key.clone(),
                key: as_key.key.clone(),
            };
            let errors = [
                Identity::from_files(as_key.clone()).err(),
                Identity::from_files(as_cert).err(),
                Trust::from_file(&as_key.key).err(),
            ];
            for error in errors.into_iter().flatten() {
                refused += 1;
                let told = everything_of(&error);
                let bytes = |from: &str| format!("{:?}", from.as_bytes()).replace(['[', ']'], "");
                for part in body.as_bytes().chunks(6).filter(|part| part.len() == 6) {
                    let part = std::str::from_utf8(part).unwrap();
                    assert!(!told.contains(part), "{told}");
                    assert!(!told.contains(&bytes(part)), "{told}");
                }
            }
        }
    }
    assert!(refused > 500, "{refused}");
}

/// A root, a certificate between, and the one of a server that is valid so many days from now.
fn chain(days: std::ops::Range<i64>) -> (Vec<String>, String) {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
    let params = |name: &str| {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let authority = |name| {
        let mut params = params(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(authority("root"), key()).unwrap();
    let between = CertifiedIssuer::signed_by(authority("between"), key(), &root).unwrap();
    let own = key();
    let mut server = params("server");
    let now = std::time::SystemTime::now();
    let day = |days: i64| {
        let by = Duration::from_secs(days.unsigned_abs() * 86_400);
        if days < 0 { now - by } else { now + by }
    };
    server.not_before = day(days.start).into();
    server.not_after = day(days.end).into();
    let server = server.signed_by(&own, &between).unwrap();
    let certs = vec![server.pem(), between.pem(), root.pem()];
    (certs, own.serialize_pem())
}

#[tokio::test]
async fn a_chain_serves_in_whatever_order_it_stands() {
    let dir = tempfile::tempdir().unwrap();
    let (certs, key) = chain(-1..30);
    for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2], [1, 2, 0], [0, 2, 1]] {
        let cert = order.map(|at| certs[at].as_str()).concat();
        let key = key.clone();
        let identity = Identity::from_files(write(dir.path(), &Pair { cert, key })).unwrap();
        assert!(trusted(&identity, &certs[2]).await, "{order:?}");
    }
    // Key and chain in one file, as for HAProxy.
    let cert = format!("{key}{}{}", certs[1], certs[0]);
    let files = write(dir.path(), &Pair { cert, key });
    let key = files.cert.clone();
    let identity = Identity::from_files(Files { key, ..files }).unwrap();
    assert!(trusted(&identity, &certs[2]).await);
}

#[test]
fn a_certificate_that_is_not_valid_today_replaces_no_good_one() {
    let dir = tempfile::tempdir().unwrap();
    let put = |days: std::ops::Range<i64>| {
        let (certs, key) = chain(days);
        let cert = certs.concat();
        write(dir.path(), &Pair { cert, key })
    };
    // At the start there is no other.
    let identity = Identity::from_files(put(-30..-3)).unwrap();
    put(-30..-2);
    assert!(matches!(identity.check(), Reloaded::Replaced));
    put(-1..30);
    assert!(matches!(identity.check(), Reloaded::Replaced));
    let good = identity.certificate_pem();

    put(-30..-2);
    let Reloaded::Kept(error) = identity.check() else {
        panic!("it expired");
    };
    assert!(
        error.to_string().ends_with("tls.crt expired 48h ago"),
        "{error}"
    );
    put(2..30);
    assert!(matches!(
        identity.check(),
        Reloaded::Kept(Error::NotYetValid { .. })
    ));
    assert!(
        matches!(identity.check(), Reloaded::Unchanged),
        "reported once"
    );
    assert_eq!(identity.certificate_pem(), good);
}

#[tokio::test]
async fn a_root_is_replaced_by_way_of_a_file_with_both() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (chain(-1..30), chain(-1..30));
    let serve = |(certs, key): &(Vec<String>, String)| {
        let pair = Pair {
            cert: certs[..2].concat(),
            key: key.clone(),
        };
        Identity::from_files(write(dir.path(), &pair)).unwrap()
    };
    let (before, after) = (serve(&old), serve(&new));
    let ca = dir.path().join("ca.crt");
    std::fs::write(&ca, &old.0[2]).unwrap();
    let trust = Trust::from_file(&ca).unwrap();
    // One configuration all the time, as links have it.
    let connector = TlsConnector::from(client_config(&trust, None, &[]).unwrap());
    let takes = async |identity: &Arc<Identity>| {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        let acceptor = acceptor(identity, &[]).unwrap();
        tokio::spawn(async move { acceptor.accept(theirs).await.map(|_| ()) });
        let name = ServerName::try_from("localhost").unwrap();
        connector.connect(name, ours).await.is_ok()
    };
    assert!(takes(&before).await && !takes(&after).await);
    assert!(trust.vouches_for(&before).is_ok() && trust.vouches_for(&after).is_err());

    std::fs::write(&ca, [old.0[2].as_str(), &new.0[2]].concat()).unwrap();
    assert!(matches!(trust.check(), Reloaded::Replaced));
    assert!(takes(&before).await && takes(&after).await);

    std::fs::write(&ca, &new.0[2][..100]).unwrap();
    assert!(matches!(trust.check(), Reloaded::Kept(Error::Pem { .. })));
    assert!(
        matches!(trust.check(), Reloaded::Unchanged),
        "reported once"
    );
    assert!(takes(&before).await && takes(&after).await);

    std::fs::write(&ca, &new.0[2]).unwrap();
    assert!(matches!(trust.check(), Reloaded::Replaced));
    assert!(!takes(&before).await && takes(&after).await);
}

/// A certificate as `openssl req -x509` makes it: that of an authority. It is valid from 2020 to 2060.
fn plain(common_name: &str, names: &[&str]) -> rcgen::Certificate {
    let names: Vec<_> = names.iter().map(|it| (*it).to_owned()).collect();
    let mut params = rcgen::CertificateParams::new(names).unwrap();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, common_name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(2060, 1, 1);
    params
        .self_signed(&rcgen::KeyPair::generate().unwrap())
        .unwrap()
}

#[test]
fn a_peer_may_present_the_root_itself_if_its_name_and_its_dates_fit() {
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::pki_types::UnixTime;
    use rustls::server::danger::ClientCertVerifier as _;
    let (first, last) = (1_577_836_800, 2_840_140_800);
    let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    for (common_name, names, right, wrong) in [
        ("Cam.test", &[][..], "cam.test", "a.cam.test"),
        ("192.0.2.1", &[], "192.0.2.1", "192.0.2.2"),
        ("*.cam.test", &[], "a.cam.test", "cam.test"),
        ("cam.test", &["other.test"], "other.test", "cam.test"),
        ("cam", &["*.a.test"], "b.a.test", "c.b.a.test"),
        ("cam", &["a.test", "::1"], "::1", "::2"),
        ("cam", &["192.0.2.1"], "192.0.2.1", "cam"),
    ] {
        let (own, twin) = (plain(common_name, names), plain(common_name, names));
        let trust =
            Trust::from_pem(Path::new("ca"), (pair().cert + &own.pem()).as_bytes()).unwrap();
        let accepts = |peer: &rcgen::Certificate, name: &str, seconds| {
            let name = ServerName::try_from(name).unwrap();
            trust
                .verify_server_cert(peer.der(), &[], &name, &[], at(seconds))
                .is_ok()
        };
        let times = [first - 1, first, last, last + 1];
        assert_eq!(
            times.map(|it| accepts(&own, right, it)),
            [false, true, true, false],
            "{right}"
        );
        assert!(
            !accepts(&own, wrong, first) && !accepts(&twin, right, first),
            "{wrong}"
        );
        let admits = |peer: &rcgen::Certificate, seconds| {
            trust
                .verify_client_cert(peer.der(), &[], at(seconds))
                .is_ok()
        };
        assert!(admits(&own, last) && !admits(&own, last + 1) && !admits(&twin, last));
    }
}

#[test]
fn a_certificate_has_the_identifier_of_rfc_9773() {
    use model::certificate::Certificate;
    let mut params = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
    params.serial_number = Some(0x8765_4321_u64.into());
    params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(b"key".to_vec());
    params.use_authority_key_identifier_extension = true;
    let made = params
        .self_signed(&rcgen::KeyPair::generate().unwrap())
        .unwrap();
    let read = Certificate::parse(made.der()).unwrap();
    assert_eq!(read.serial(), b"\0\x87\x65\x43\x21");
    assert_eq!(read.authority_key(), Some(b"key".to_vec()));
}
