//! Which full disks stop the clients of a cluster.

use ledger::Shortage;
use selvage_member::disk::Writes;

use super::Cluster;

#[test]
fn clients_are_refused_everywhere_while_a_majority_needs_a_full_disk() {
    let (mut cluster, leader) = Cluster::elected(3);
    let (one, other) = (1 + leader % 3, 1 + (leader + 1) % 3);
    let shortages = |cluster: &mut Cluster| {
        cluster.run(5_000);
        [leader, one].map(|number| cluster.member(number).shortage())
    };
    cluster.change(one, |member| member.set_writes(Writes::Essential));
    assert_eq!(shortages(&mut cluster), [Shortage::None; 2]);
    cluster.change(other, |member| member.set_writes(Writes::Essential));
    assert_eq!(shortages(&mut cluster), [Shortage::Disk; 2]);
    cluster.change(other, |member| member.set_writes(Writes::All));
    assert_eq!(shortages(&mut cluster), [Shortage::None; 2]);
    cluster.stop(other);
    assert_eq!(shortages(&mut cluster), [Shortage::Disk; 2]);
}
