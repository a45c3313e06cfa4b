//! Handshakes, cookies and passphrases.

use std::time::Instant;

use super::{address, ms, passphrase, start};
use crate::crypto::{Keys, Random};
use crate::{
    BadPassphrase, Call, CallError, Caller, Dial, Heard, KeyLength, Listener, Passphrase, Reason,
    Settings,
};

/// A caller that has its cookie.
struct Scene {
    now: Instant,
    listener: Listener,
    caller: Caller,
    conclusion: Vec<u8>,
}

impl Scene {
    fn new(dial: Dial, settings: Settings) -> Self {
        let now = start();
        let listener = Listener::new([1; 32], now).suggesting(Some(KeyLength::Aes192));
        let mut caller = Caller::new(dial, settings, address().ip(), [2; 32], now);
        let (mut induction, mut conclusion) = (Vec::new(), Vec::new());
        caller.poll_transmit(now, &mut induction).unwrap();
        let Heard::Reply(reply) = listener.handle(&induction, address(), now) else {
            panic!("no cookie");
        };
        assert_eq!(reply.len(), induction.len());
        assert!(caller.handle(&reply, now).unwrap().is_none());
        caller.poll_transmit(now, &mut conclusion).unwrap();
        Self {
            now,
            listener,
            caller,
            conclusion,
        }
    }

    fn call(&self) -> Call {
        match self.listener.handle(&self.conclusion, address(), self.now) {
            Heard::Call(call) => call,
            Heard::Nothing | Heard::Reply(_) | Heard::Unsupported { .. } => panic!("no call"),
        }
    }
}

#[test]
fn a_cookie_is_valid_for_one_address_and_two_minutes() {
    let scene = Scene::new(Dial::default(), Settings::default());
    let is_call = |from: &str, later| {
        let (from, now) = (from.parse().unwrap(), scene.now + ms(later));
        match scene.listener.handle(&scene.conclusion, from, now) {
            Heard::Call(_) => true,
            Heard::Nothing => false,
            Heard::Reply(_) | Heard::Unsupported { .. } => panic!("a stranger gets an answer"),
        }
    };
    assert!(is_call("192.0.2.1:9000", 119_000));
    assert!(!is_call("192.0.2.1:9000", 121_000));
    assert!(!is_call("192.0.2.1:9001", 0));
    assert!(!is_call("192.0.2.2:9000", 0));
}

#[test]
fn the_stream_id_has_reversed_words_and_arrives_unchanged() {
    for text in ["", "a", "live/é?key=1", &"x".repeat(512)] {
        let dial = Dial {
            stream_id: text.into(),
            ..Dial::default()
        };
        let scene = Scene::new(dial, Settings::default());
        assert_eq!(scene.call().stream_id().expose(), text);
        assert!(text != "a" || scene.conclusion.ends_with(b"\0\x05\0\x01\0\0\0a"));
    }
}

#[test]
fn by_default_a_listener_waits_long_for_an_encoder_and_does_not_delay_a_player() {
    let mut scene = Scene::new(Dial::default(), Settings::with_latency(ms(120)));
    let (call, now, mut answer) = (scene.call(), scene.now, Vec::new());
    let unlocked = call.unlock(None).unwrap();
    let mut accepted = call.accept(unlocked, &Settings::default(), [3; 32], now);
    accepted.poll_transmit(now, &mut answer).unwrap();
    let called = scene.caller.handle(&answer, now).unwrap().unwrap();
    let latencies = [accepted, called].map(|it| it.stats().latency);
    assert_eq!(latencies, [ms(1500), ms(120)]);
}

#[test]
fn the_greater_latency_counts_up_to_a_limit_and_the_answer_is_repeated() {
    for (asked, agreed) in [(0, 120), (2000, 2000), (60_000, 10_000)] {
        let mut scene = Scene::new(Dial::default(), Settings::with_latency(ms(asked)));
        let (call, now) = (scene.call(), scene.now);
        let unlocked = call.unlock(None).unwrap();
        let mut accepted = call.accept(unlocked, &Settings::with_latency(ms(120)), [3; 32], now);
        assert_eq!(accepted.stats().latency, ms(agreed));
        let (mut first, mut second) = (Vec::new(), Vec::new());
        accepted.poll_transmit(now, &mut first).unwrap();
        assert_eq!(accepted.poll_transmit(now, &mut second), None);
        accepted.handle(&mut scene.conclusion, now, |_| {});
        accepted.poll_transmit(now, &mut second).unwrap();
        assert_eq!(first, second);
        let called = scene.caller.handle(&second, now).unwrap().unwrap();
        assert_eq!(called.stats().latency, ms(agreed.max(asked)));
        // Another socket ID is another call from the same port.
        scene.conclusion[43] ^= 1;
        assert!(!accepted.owns(&scene.conclusion));
    }
}

#[test]
fn a_call_is_unlocked_only_by_its_own_passphrase() {
    let (right, wrong) = (passphrase("the right one"), passphrase("the wrong one"));
    let dial = Dial {
        passphrase: Some(right.clone()),
        ..Dial::default()
    };
    let scene = Scene::new(dial, Settings::default());
    assert_eq!(scene.caller.request.encryption, KeyLength::Aes192.field());
    let call = scene.call();
    assert_eq!(call.unlock(Some(&right)).err(), None);
    assert_eq!(
        call.unlock(Some(&wrong)).err(),
        Some(Reason::WRONG_PASSPHRASE)
    );
    assert_eq!(call.unlock(None).err(), Some(Reason::UNSECURE));
    let plain = Scene::new(Dial::default(), Settings::default()).call();
    assert_eq!(plain.unlock(Some(&right)).err(), Some(Reason::UNSECURE));
    for length in [0, 9, 81] {
        assert_eq!(
            Passphrase::new("x".repeat(length).into()),
            Err(BadPassphrase)
        );
    }
}

#[test]
fn a_caller_with_a_passphrase_refuses_an_answer_without_keys() {
    let dial = Dial {
        passphrase: Some(passphrase("0123456789")),
        ..Dial::default()
    };
    let mut scene = Scene::new(dial, Settings::default());
    let call = Scene::new(Dial::default(), Settings::default()).call();
    let (unlocked, mut answer) = (call.unlock(None).unwrap(), Vec::new());
    let mut accepted = call.accept(unlocked, &Settings::default(), [3; 32], scene.now);
    accepted.poll_transmit(scene.now, &mut answer);
    let error = scene.caller.handle(&answer, scene.now).err();
    assert_eq!(error, Some(CallError::Unacceptable(Reason::UNSECURE)));
}

#[test]
fn the_caller_gets_the_reason_of_a_refusal_or_times_out() {
    let mut scene = Scene::new(Dial::default(), Settings::default());
    for reason in [Reason::WRONG_PASSPHRASE, Reason::CONFLICT, Reason(2001)] {
        let error = scene.caller.handle(&scene.call().refuse(reason), scene.now);
        assert_eq!(error.err(), Some(CallError::Refused(reason)));
    }
    let late = scene
        .caller
        .poll_transmit(scene.now + ms(3000), &mut Vec::new());
    assert_eq!(late, Err(CallError::TimedOut));
}

#[test]
fn modes_that_are_not_built_are_refused_with_their_reason() {
    let scene = Scene::new(Dial::default(), Settings::default());
    let with_block = |block: &[u8]| [&scene.conclusion, block].concat();
    let with_byte = |at: usize, byte| {
        let mut datagram = scene.conclusion.clone();
        datagram[at] = byte;
        datagram
    };
    for (datagram, expected) in [
        (with_byte(19, 4), Reason::VERSION),
        (with_byte(75, 0x7f), Reason::MESSAGE_API),
        (with_block(b"\0\x06\0\x01elif"), Reason::CONGESTION),
        (with_block(b"\0\x07\0\x01\0cef"), Reason::FILTER),
        (with_block(b"\0\x08\0\x01\0\0\0\0"), Reason::GROUP),
        (with_block(b"\0\x05\xff\xff"), Reason::ROGUE),
    ] {
        let heard = scene.listener.handle(&datagram, address(), scene.now);
        assert!(matches!(heard, Heard::Unsupported { reason, .. } if reason == expected));
    }
}

/// libsrt changes its key whether the announcement has arrived or not, and retransmits packets with their first key.
#[test]
fn a_packet_is_never_decrypted_with_the_wrong_key() {
    let mut random = Random::new([1; 32]);
    let keys = Keys::generate(passphrase("0123456789"), KeyLength::Aes128, &mut random);
    let (mut decryptor, mut encryptor) = keys.split(random, 2);
    let (mut packets, mut announcements) = (Vec::new(), Vec::new());
    for index in 0..6 {
        let (which, mut payload) = (encryptor.which(), [7; 20]);
        encryptor.encrypt(index, &mut payload);
        packets.push((which, index, payload));
        if let Some(announcement) = encryptor.announcement().map(<[u8]>::to_vec) {
            assert!(encryptor.confirm(&announcement));
            announcements.push(announcement);
        }
    }
    let reads = |decryptor: &mut crate::crypto::Decryptor, at: usize| {
        let (which, index, mut payload) = packets[at];
        let is_known = decryptor.decrypt(which, index, &mut payload);
        assert_eq!(is_known, payload == [7; 20]);
        is_known
    };
    assert!(reads(&mut decryptor, 1) && !reads(&mut decryptor, 2));
    assert!(decryptor.update(&announcements[0], start()));
    assert!(reads(&mut decryptor, 3) && !reads(&mut decryptor, 4));
    assert!(decryptor.update(&announcements[1], start()));
    assert!([4, 0, 2, 5].into_iter().all(|at| reads(&mut decryptor, at)));
}
