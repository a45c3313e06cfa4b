#!/usr/bin/perl
# Runs inside the sandbox of a service, and fails unless the calls work whose failure the server would hide by a fallback,
# or which only groups with IP multicast need. A minimal Debian has Perl. The numbers of system calls are those of x86-64.
use strict;
use warnings;
use Socket qw(:DEFAULT IPPROTO_IP IP_ADD_MEMBERSHIP pack_ip_mreq);

my ($SYS_SENDFILE, $SYS_SPLICE, $SYS_TEE, $SYS_MEMFD_CREATE, $AF_NETLINK) = (40, 275, 276, 319, 16);

my $name = "probe";
my $memory = syscall($SYS_MEMFD_CREATE, $name, 0);
$memory >= 0 or die "memfd_create: $!";
open(my $file, "+<&=", $memory) or die "open: $!";
syswrite($file, "frame") && sysseek($file, 0, 0) or die "write: $!";
socketpair(my $sender, my $receiver, AF_UNIX, SOCK_STREAM, 0) or die "socketpair: $!";
syscall($SYS_SENDFILE, fileno($sender), $memory, 0, 5) == 5 or die "sendfile: $!";
pipe(my $kept, my $filler) && pipe(my $copy, my $copier) or die "pipe: $!";
syscall($SYS_SPLICE, fileno($receiver), 0, fileno($filler), 0, 5, 0) == 5 or die "splice: $!";
syscall($SYS_TEE, fileno($kept), fileno($copier), 5, 0) == 5 or die "tee: $!";

socket(my $netlink, $AF_NETLINK, SOCK_RAW, 0) or die "netlink: $!";
socket(my $ipv6, AF_INET6, SOCK_DGRAM, 0) or die "IPv6: $!";
socket(my $udp, AF_INET, SOCK_DGRAM, 0) or die "UDP: $!";
setsockopt($udp, IPPROTO_IP, IP_ADD_MEMBERSHIP, pack_ip_mreq(inet_aton("239.1.2.3"), inet_aton("192.0.2.1")))
    or die "IP multicast: $!";

setpriority(0, 0, 19) or die "setpriority: $!";
for my $path (qw(/proc/stat /proc/meminfo /proc/self/stat /proc/sys/kernel/random/boot_id)) {
    open(my $read, "<", $path) or die "$path: $!";
}
