//! The key of a caller who has shown no credential.

use std::net::{IpAddr, Ipv6Addr};

/// The owner of one IPv6 address has all addresses of its /64 network.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_network_of_ipv6_is_one_address() {
        for (one, other, same) in [
            ("2001:db8:0:1::1", "2001:db8:0:1:ffff::7", true),
            ("2001:db8:0:1::1", "2001:db8:0:2::1", false),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
        ] {
            let networks = [one, other].map(|address| network_of(address.parse().unwrap()));
            assert_eq!(networks[0] == networks[1], same, "{one} {other}");
        }
    }
}
