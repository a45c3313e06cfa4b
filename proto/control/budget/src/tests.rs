use proptest::prelude::*;

use super::*;

const MB: u64 = 1 << 20;

fn address(number: u32) -> Payer {
    Payer::viewer(IpAddr::from(number.to_be_bytes()))
}

/// Charges a payer until it is refused.
fn fill(accounts: &mut Accounts, payer: Payer, step: u64, need: Need) -> Short {
    loop {
        if let Err(short) = accounts.charge(payer, step, need) {
            return short;
        }
    }
}

#[test]
fn one_address_gets_most_of_the_viewers_half_and_leaves_room_for_another() {
    let mut accounts = Accounts::new(720 * MB);
    assert_eq!(
        fill(&mut accounts, address(1), MB, Need::New),
        Short::Address
    );
    assert_eq!(accounts.held(address(1)), 210 * MB);
    fill(&mut accounts, address(1), MB, Need::Running);
    assert_eq!(accounts.held(address(1)), 288 * MB);
    assert_eq!(accounts.check(address(2), 16 * MB, Need::New), Ok(()));
    assert_eq!(accounts.largest(), Some(([0, 0, 0, 1].into(), 288 * MB)));
}

#[test]
fn a_thousand_busy_addresses_leave_room_for_a_small_viewer_and_the_whole_reserve() {
    let mut accounts = Accounts::new(512 * MB);
    let ask = |accounts: &mut Accounts, n| accounts.charge(address(n), 16_384, Need::New);
    while (0..1000).filter(|n| ask(&mut accounts, *n).is_ok()).count() > 0 {}
    assert!(accounts.figures().viewers < 256 * MB);
    assert_eq!(accounts.check(address(1000), 32_768, Need::New), Ok(()));
    assert_eq!(
        accounts.check(address(1000), 16 * MB, Need::Running),
        Ok(())
    );
    assert_eq!(accounts.check(Payer::Operator, 200 * MB, Need::New), Ok(()));
}

#[test]
fn measured_memory_stops_new_viewers_then_running_ones_then_operators() {
    let mut accounts = Accounts::new(1000 * MB);
    let mut allowed = |used| {
        accounts.measure(1000 * MB, used * MB);
        let asked = [
            (address(1), Need::New),
            (address(1), Need::Running),
            (Payer::Operator, Need::New),
        ];
        asked.map(|(payer, need)| accounts.check(payer, MB, need).is_ok())
    };
    assert_eq!(allowed(850), [true, true, true]);
    assert_eq!(allowed(860), [false, true, true]);
    assert_eq!(allowed(900), [false, false, true]);
    assert_eq!(allowed(950), [false, false, false]);
}

#[test]
fn a_busy_address_leaves_measured_memory_for_others_also_between_measurements() {
    let mut accounts = Accounts::new(1000 * MB);
    accounts.measure(1000 * MB, 610 * MB);
    assert_eq!(
        fill(&mut accounts, address(1), MB, Need::New),
        Short::Memory
    );
    assert_eq!(accounts.held(address(1)), 100 * MB);
    assert_eq!(accounts.check(address(2), 30 * MB, Need::New), Ok(()));
    // The process has taken less than was charged.
    accounts.measure(1000 * MB, 680 * MB);
    fill(&mut accounts, address(1), MB, Need::New);
    assert_eq!(accounts.held(address(1)), 120 * MB);
}

#[test]
fn a_refusal_presses_its_address_or_all_viewers_for_some_seconds() {
    let mut accounts = Accounts::new(512 * MB);
    let pressed = |accounts: &Accounts| {
        [address(1), address(2), Payer::Operator].map(|it| accounts.is_pressed(it))
    };
    fill(&mut accounts, address(1), MB, Need::Running);
    assert_eq!(pressed(&accounts), [true, false, false]);
    assert_eq!(
        fill(&mut accounts, address(2), MB, Need::Running),
        Short::Viewers
    );
    for _ in 0..PRESSED_MEASUREMENTS {
        assert_eq!(pressed(&accounts), [true, true, false]);
        accounts.measure(512 * MB, 0);
    }
    assert!(!accounts.is_short());
    accounts.measure(512 * MB, 450 * MB);
    assert_eq!(pressed(&accounts), [true, true, false]);
}

#[test]
fn newcomers_have_a_part_of_the_reserve_that_no_address_takes_alone() {
    let mut accounts = Accounts::new(512 * MB);
    fill(&mut accounts, address(1), 1024, Need::Running);
    for number in 1..8 {
        let newcomer = address(number).as_newcomer();
        fill(&mut accounts, newcomer, 32_768, Need::New);
        assert!((1..=17 * MB).contains(&accounts.held(newcomer)));
    }
    assert!(accounts.figures().newcomers <= 32 * MB);
    assert!(!accounts.is_pressed(address(2)));
}

#[test]
fn an_ipv6_network_and_a_mapped_address_are_one_payer_each() {
    let payer = |text: &str| Payer::viewer(text.parse().unwrap());
    assert_eq!(payer("2001:db8::1"), payer("2001:db8::ffff:2"));
    assert_ne!(payer("2001:db8::1"), payer("2001:db8:0:1::1"));
    assert_eq!(payer("::ffff:192.0.2.1"), payer("192.0.2.1"));
    assert_ne!(payer("::ffff:192.0.2.1"), payer("::ffff:192.0.2.2"));
}

proptest! {
    #[test]
    fn viewers_never_take_the_reserve_and_refunds_return_everything(
        steps in prop::collection::vec((0..6_u32, 0..80_u64, any::<bool>(), any::<bool>()), 0..200),
    ) {
        let (mut accounts, mut charged) = (Accounts::new(1000), Vec::new());
        for (payer, bytes, is_new, refunds) in steps {
            let payer = match payer {
                0 => Payer::Operator,
                1 => Payer::Viewers,
                number => address(number),
            };
            let need = if is_new { Need::New } else { Need::Running };
            if accounts.charge(payer, bytes, need).is_ok() {
                charged.push((payer, bytes));
            }
            if refunds && charged.len() > 8 {
                let (payer, bytes) = charged.swap_remove(0);
                accounts.refund(payer, bytes);
            }
            let of_viewers = charged.iter().filter(|(payer, _)| *payer != Payer::Operator);
            prop_assert_eq!(accounts.figures().viewers, of_viewers.map(|it| it.1).sum::<u64>());
            prop_assert!(accounts.figures().viewers <= 500);
        }
        for (payer, bytes) in charged {
            accounts.refund(payer, bytes);
        }
        prop_assert_eq!(accounts.figures().charged(), 0);
        prop_assert!(accounts.held.is_empty());
    }
}

#[test]
fn measurements_are_rare_only_while_memory_is_ample() {
    let interval = |limit, used, asked| {
        let mut accounts = Accounts::new(limit * MB);
        accounts.measure(limit * MB, used * MB);
        let _ = accounts.charge(address(1), asked * MB, Need::New);
        accounts.measure_interval().as_millis()
    };
    assert_eq!(interval(8_000, 100, 1), 1_000);
    assert_eq!(interval(2_000, 100, 1), 250);
    assert_eq!(interval(8_000, 3_500, 1), 250);
    assert_eq!(interval(8_000, 100, 9_000), 250);
}
