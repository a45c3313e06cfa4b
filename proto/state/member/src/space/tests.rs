use ledger::Proposal;
use model::{
    AppInstance, EdgeId, EdgeLife, Epoch, ObjectKey, ObjectName, Policy, SessionId, SlotName,
    SlotOp, SlotValue, Version, VhostName,
};

use super::*;

const MIB: usize = 1 << 20;

fn with_memory(mib: u64) -> Space {
    Space {
        memory: mib << 20,
        is_disk_short: false,
    }
}

fn command(request: Request) -> Bytes {
    let edge = EdgeLife {
        edge: EdgeId::new("edge-0").unwrap(),
        incarnation: 1,
    };
    let proposal = Proposal {
        session: SessionId(7),
        seq: 3,
        edge,
        durable: false,
        trace: Bytes::new(),
        request,
    };
    Command::Propose(proposal).encode()
}

fn write(op: SlotOp) -> Bytes {
    let key = ObjectKey {
        at: AppInstance::at_path(VhostName::default_vhost(), "chat/room").unwrap(),
        name: ObjectName::new("users").unwrap(),
    };
    command(Request::Object(object::Request::Batch {
        key,
        epoch: Epoch(1),
        base: Version(0),
        policy: Policy::LastWriterWins,
        ops: vec![op],
    }))
}

#[test]
fn the_shares_follow_the_memory() {
    let shares = [1, 256, 512, 4096].map(|mib| with_memory(mib).share() / MIB);
    assert_eq!(shares, [4, 16, 48, 496]);
    let shortage = |object_bytes, objects, sessions| {
        with_memory(256).shortage(Counts {
            object_bytes,
            objects,
            sessions,
            ..Counts::default()
        })
    };
    assert_eq!(shortage(15 * MIB, 100, 100), Shortage::None);
    assert_eq!(shortage(17 * MIB, 100, 100), Shortage::Memory);
    assert_eq!(shortage(0, 100, 70_000), Shortage::Memory);
    assert_eq!(shortage(0, 50_000, 100), Shortage::Objects);
}

#[test]
fn a_write_that_is_under_way_cannot_add_to_a_full_state_but_can_clear_it() {
    let set = write(SlotOp::Set {
        slot: SlotName::new("a").unwrap(),
        value: SlotValue(Bytes::from_static(&[5])),
    });
    let (clear, void) = (write(SlotOp::Clear), command(Request::Void));
    assert_eq!(admit(Shortage::None, set.clone()), Some(set.clone()));
    assert_eq!(admit(Shortage::Memory, set.clone()), Some(void.clone()));
    assert_eq!(admit(Shortage::Memory, clear.clone()), Some(clear.clone()));
    for command in [set, clear, void] {
        assert_eq!(admit(Shortage::Disk, command), None);
    }
}
