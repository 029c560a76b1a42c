//! Which IP addresses are public. A server asks this before it calls an address that may come from a stranger.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Whether an address is one of the public internet. What is not known to be public is not.
pub fn is_public_ip(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let is_special = match (a, b, c) {
        // This network, loopback, private networks, and everything from multicast on.
        (0 | 10 | 127 | 224..=255, ..) | (172, 16..=31, _) | (192, 168, _) => true,
        // Shared by the customers of a provider; link-local, where clouds answer with credentials.
        (100, 64..=127, _) | (169, 254, _) => true,
        // Protocol assignments, documentation, the old 6to4 relays, measurements.
        (192, 0, 0 | 2) | (192, 88, 99) | (198, 18..=19, _) | (198, 51, 100) | (203, 0, 113) => true,
        _ => false,
    };
    !is_special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let parts = address.segments();
    // Only 2000::/3 is given out. In it are documentation, and tunnels with an IPv4 address inside that could be any.
    let is_special =
        matches!(parts, [0x2001, 0..=0x1ff, ..] | [0x2001, 0xdb8, ..] | [0x2002, ..] | [0x3fff, ..]);
    parts[0] & 0xe000 == 0x2000 && !is_special
}
