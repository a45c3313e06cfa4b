use std::net::SocketAddr;

use proptest::prelude::*;
use rtmfp::address::Origin;

use super::*;

fn bytes(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

fn address(at: &str, origin: Origin) -> Address {
    let at = at.parse().unwrap();
    Address { at, origin }
}

const PUBLISHER: &str = "acfcb0e831f286145081d6bce8a0294de945eb933ce73bb97fc392157d083c7a";
const VIEWER: &str = "ce980aadbe537e4fe63ee912a4bbf3b491d98f173d9c1d60f48d3e5f44419cf6";

#[test]
fn the_hello_of_a_real_member() {
    let wire = bytes(&format!(
        "014100{}2101e52a8bdab4e1f1376656d083182e66b1f2086ccb4b3f56075267119408283c5f2303210f{VIEWER}",
        "6333616230396663396433666432666533663466383237363263353330623936\
         6632656231633439643966653631356634386632353035343562373331646339",
    ));
    let Some(Control::Hello(hello)) = Control::parse(&wire) else {
        panic!("a hello");
    };
    let group = "c3ab09fc9d3fd2fe3f4f82762c530b96f2eb1c49d9fe615f48f250545b731dc9";
    assert_eq!(hello.group.to_string(), group);
    assert_eq!(hello.recipient[..], bytes(VIEWER));
    assert!(!hello.is_own);
    assert_eq!(hello.encode(), wire);
    for len in 0..wire.len() {
        assert_eq!(
            Control::parse(&wire[..len]).filter(|_| len > 1),
            None,
            "{len}"
        );
    }
    // What only our members understand is behind everything else.
    let own = Hello {
        is_own: true,
        ..hello
    };
    assert_eq!(own.encode()[..wire.len()], wire);
    assert_eq!(Control::parse(&own.encode()), Some(Control::Hello(own)));
}

#[test]
fn the_reports_of_real_members() {
    let of_viewer = format!("0a080d027f000001e4a0080a037f0000014ba00022210f{PUBLISHER}01010a00");
    let of_publisher = format!(
        "0a080d027f000001b6f8080a037f0000014ba00022210f{VIEWER}000f0a037f0000014ba0027f000001b6f800"
    );
    let server = address("127.0.0.1:19360", Origin::Relay);
    let seen = address("127.0.0.1:46840", Origin::Observed);
    for (wire, yours, peer, age, addresses) in [
        (
            bytes(&of_viewer),
            address("127.0.0.1:58528", Origin::Observed),
            PUBLISHER,
            1,
            vec![],
        ),
        (bytes(&of_publisher), seen, VIEWER, 0, vec![server, seen]),
    ] {
        let report = Report {
            yours: Some(yours),
            mine: vec![server],
            members: vec![ReportedMember {
                peer: bytes(peer).try_into().unwrap(),
                age,
                addresses,
            }],
        };
        assert_eq!(report.encode(), wire);
        assert_eq!(Control::parse(&wire), Some(Control::Report(report)));
    }
}

#[test]
fn an_old_member_writes_long_lengths_as_one_byte() {
    // 19 addresses of 7 bytes, and the type.
    let mut wire = vec![0x0a, 134, 0x0a];
    wire.extend([2, 127, 0, 0, 1, 0, 9].repeat(19));
    wire.push(0);
    let Some(Control::Report(report)) = Control::parse(&wire) else {
        panic!("a report");
    };
    assert_eq!(report.mine.len(), ADDRESSES_MAX);
}

#[test]
fn short_messages() {
    for (wire, control) in [
        (2, Control::Greeted),
        (0x0c, Control::Leave),
        (0x0e, Control::Begin),
    ] {
        assert_eq!(control.encode()[..], [wire]);
        assert_eq!(Control::parse(&[wire]), Some(control));
    }
    assert_eq!(Control::parse(&[0x0f]), Some(Control::Begin));
    assert_eq!(Control::parse(&[0x55]), None);
    assert_eq!(Control::parse(&[]), None);
}

prop_compose! {
    fn addresses()(all in prop::collection::vec(any::<SocketAddr>(), 0..ADDRESSES_MAX)) -> Vec<Address> {
        // Flow information and scope are not written.
        let at = all.into_iter().map(|at| SocketAddr::new(at.ip(), at.port()));
        at.map(|at| Address { at, origin: Origin::Observed }).collect()
    }
}

proptest! {
    #[test]
    fn every_report_survives(
        yours in addresses(),
        mine in addresses(),
        members in prop::collection::vec((any::<PeerId>(), any::<u64>(), addresses()), 0..20),
    ) {
        let members = members.into_iter().map(|(peer, age, addresses)| ReportedMember {
            peer,
            age,
            addresses,
        });
        let report = Report { yours: yours.first().copied(), mine, members: members.collect() };
        prop_assert_eq!(Control::parse(&report.encode()), Some(Control::Report(report)));
    }
}
