//! Scripts make the groupspecs that they give to players.

use selvage_script::{Action, Idle, Isolate, Scripts};

fn traces(source: &str) -> Vec<String> {
    let setup = crate::setup("a/b", Scripts::single(source));
    let mut isolate = Isolate::start(setup, Box::new(Idle)).unwrap_or_else(|why| panic!("{why}"));
    let actions = std::iter::from_fn(|| isolate.poll_action());
    let texts = actions.filter_map(|action| {
        if let Action::Trace(text) = action {
            Some(text)
        } else {
            None
        }
    });
    texts.collect()
}

#[test]
fn groupspecs_are_those_of_players() {
    let made = traces(
        "var group = new GroupSpecifier('test');
        group.multicastEnabled = group.serverChannelEnabled = true;
        group.minGroupspecVersion = 1;
        trace(group);
        group.minGroupspecVersion = 2;
        group.routingEnabled = group.postingEnabled = group.ipMulticastMemberUpdatesEnabled = true;
        trace(group);",
    );
    assert_eq!(
        made,
        [
            "G:0101010c050e7465737400",
            "G:027f02010001010103010c050e74657374011b00",
        ]
    );
}

#[test]
fn passwords_are_only_in_groupspecs_with_authorizations() {
    let made = traces(
        "var group = new GroupSpecifier(Array(31).join('Sch\\u00e4ch'));
        group.multicastEnabled = true;
        group.setPublishPassword('secret', 'sa\\u00e9');
        group.setPostingPassword(Array(101).join('p'));
        group.addIPMulticastAddress('239.1.2.3:5000');
        group.addIPMulticastAddress('ff12::5e1f', 99, 'fe80::1');
        group.addBootstrapPeer(Array(33).join('ab'));
        trace(group.groupspecWithoutAuthorizations());
        trace(group.authorizations());
        trace(group == group.groupspecWithoutAuthorizations() + group.authorizations());",
    );
    let name = "536368c3a46368".repeat(30);
    let peer = "ab".repeat(32);
    // SHA-256 of salt and password.
    let publish = "7361c3a9299f62e4602ab195cc2f8904b147a46111389f400b01aee2ad04c036b5904349";
    let posting = "abd3b172acc3c31e07e73599fee36843f0e3f7c1abe023e3225f9a46161a28d4";
    let identity = format!("027f0201012505{publish}2107{posting}81530e{name}");
    let addresses =
        "070aef0102031388230aff120000000000000000000000005e1f0063fe800000000000000000000000000001";
    let passwords = format!("07157365637265746517{}", "70".repeat(100));
    assert_eq!(
        made,
        [
            format!("G:{identity}00{addresses}210b{peer}"),
            passwords,
            "true".into()
        ]
    );
}

#[test]
fn a_group_can_be_unique() {
    let made = traces(
        "for (var n = 0; n < 2; n++) {
            var group = new GroupSpecifier('a');
            group.makeUnique();
            trace(group);
        }",
    );
    assert_ne!(made[0], made[1]);
    for text in &made {
        assert!(text.starts_with("G:027f02020e61210e"), "{text}");
        assert_eq!(text.len(), "G:027f02020e61210e00".len() + 64);
    }
}

#[test]
fn what_is_no_address_is_refused() {
    let made = traces(
        "var group = new GroupSpecifier('a');
        ['239.1.2.3', '239.1.2.300:5', 'ff12::5e1f::1', '1:2:3', 'host:80', ''].forEach(function(address) {
            try { group.addIPMulticastAddress(address); trace('added ' + address); } catch (error) { }
        });
        try { group.addBootstrapPeer('ab'); trace('added a peer'); } catch (error) { }
        try { new GroupSpecifier(''); trace('made'); } catch (error) { }
        trace(group);",
    );
    assert_eq!(made, ["G:027f02020e6100"]);
}
