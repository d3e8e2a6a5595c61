//! The networks that the host name of a webhook may resolve to.
//!
//! Whoever controls the DNS record of an allowed name chooses its address. Without this check, that
//! could be a service of the node's own network, or the cloud's metadata service.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

/// A list of address classes and ranges.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Networks {
    classes: Vec<Class>,
    ranges: Vec<IpNet>,
}

/// The kinds of address, after IANA's registries of special-purpose addresses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Class {
    Public,
    Private,
    Loopback,
    /// Includes the metadata services that clouds keep in private ranges.
    LinkLocal,
    /// Multicast, broadcast and reserved addresses. Only a range can allow them.
    Reserved,
}

impl Default for Networks {
    /// Allows the networks that receivers are commonly on.
    fn default() -> Self {
        Self { classes: vec![Class::Public, Class::Private, Class::Loopback], ranges: Vec::new() }
    }
}

impl Networks {
    /// Parses a list such as `public,10.2.0.0/16`. Returns `None` if it is empty, too long, or has an
    /// invalid item.
    pub fn parse(text: &str) -> Option<Self> {
        let mut networks = Self { classes: Vec::new(), ranges: Vec::new() };
        let mut items = text.split(',').map(str::trim).filter(|item| !item.is_empty()).peekable();
        items.peek()?;
        for item in items.by_ref().take(ITEMS_MAX) {
            let word = item.to_ascii_lowercase().replace('_', "-");
            let named = [Class::Public, Class::Private, Class::Loopback, Class::LinkLocal];
            match named.into_iter().find(|class| class.word() == word) {
                Some(class) => networks.classes.push(class),
                None => networks
                    .ranges
                    .push(item.parse().or_else(|_| item.parse::<IpAddr>().map(IpNet::from)).ok()?),
            }
        }
        items.next().is_none().then_some(networks)
    }

    /// Returns true if `host` may be reached at `address`. An operator who lists `localhost` as a
    /// target has allowed the loopback addresses for it.
    pub(crate) fn allow(&self, host: &str, address: IpAddr) -> bool {
        let class = Class::of(address);
        self.classes.contains(&class)
            || self.ranges.iter().any(|range| range.contains(&address) || range.contains(&embedded(address)))
            || (class == Class::Loopback && host.eq_ignore_ascii_case("localhost"))
    }
}

impl Class {
    pub(crate) fn of(address: IpAddr) -> Self {
        let address = embedded(address);
        let contains = |range: &&str| range.parse::<IpNet>().expect("a valid range").contains(&address);
        let special = SPECIAL.iter().find(|(_, ranges)| ranges.iter().any(contains));
        special.map_or(Self::Public, |(class, _)| *class)
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Public => "public",
            Self::Private => "private",
            Self::Loopback => "loopback",
            Self::LinkLocal => "link-local",
            Self::Reserved => "reserved",
        }
    }
}

/// Returns the IPv4 address that a mapped, NAT64 or 6to4 address leads to, or else the address.
fn embedded(address: IpAddr) -> IpAddr {
    let IpAddr::V6(six) = address else { return address };
    match six.segments() {
        [0, 0, 0, 0, 0, 0xffff, high, low]
        | [0, 0, 0, 0, 0xffff, 0, high, low]
        | [0x64, 0xff9b, 0 | 1, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)).into(),
        _ => address,
    }
}

/// The first class with a matching range applies. Connecting to the unspecified address reaches this
/// machine, so it counts as loopback.
const SPECIAL: [(Class, &[&str]); 4] = [
    (
        Class::LinkLocal,
        &[
            "169.254.0.0/16",
            "fe80::/10",
            "100.100.100.200/32",
            "fd00:ec2::/32",
            "fd20:ce::254/128",
            "168.63.129.16/32",
            "192.0.0.192/32",
            "fd00:c1::a9fe:a9fe/128",
        ],
    ),
    (Class::Loopback, &["127.0.0.0/8", "0.0.0.0/32", "::/127"]),
    (
        Class::Private,
        &[
            "10.0.0.0/8",
            "172.16.0.0/12",
            "192.168.0.0/16",
            "100.64.0.0/10",
            "198.18.0.0/15",
            "192.0.0.0/24",
            "fc00::/7",
            "fec0::/10",
            "64:ff9b:1::/48",
        ],
    ),
    (Class::Reserved, &["0.0.0.0/8", "224.0.0.0/3", "::/96", "2001::/32", "ff00::/8"]),
];
const ITEMS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::{Class, Networks};

    #[test]
    fn an_address_has_the_class_of_the_machine_that_it_leads_to() {
        for (class, addresses) in [
            (Class::Public, "192.0.2.1 172.32.0.1 100.128.0.1 2001:db8::1 64:ff9b::192.0.2.1"),
            (
                Class::Private,
                "10.0.0.1 172.31.255.255 192.168.1.1 100.64.0.1 fd12::1 ::ffff:10.0.0.1 2002:a00:1::",
            ),
            (Class::Loopback, "127.0.0.1 127.9.9.9 0.0.0.0 :: ::1 ::ffff:127.0.0.1"),
            (Class::LinkLocal, "169.254.1.1 fe80::1 64:ff9b::169.254.1.1 fd00:ec2::1"),
            (Class::LinkLocal, "64:ff9b:1::169.254.1.1 ::ffff:0:169.254.1.1 168.63.129.16"),
            (Class::Reserved, "0.0.0.1 224.0.0.1 255.255.255.255 ff02::1 ::10.0.0.1 2001::1"),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(Class::of(address.parse().unwrap()), class, "{address}");
            }
        }
    }

    #[test]
    fn a_list_allows_its_classes_and_ranges() {
        let networks = Networks::parse(" Public, 10.2.0.0/16, fd12::7,").unwrap();
        let allow = |host, address: &str| networks.allow(host, address.parse().unwrap());
        for address in ["192.0.2.1", "10.2.9.9", "::ffff:10.2.0.1", "fd12::7"] {
            assert!(allow("hooks.test", address), "{address}");
        }
        for address in ["10.3.0.1", "fd12::8", "127.0.0.1", "169.254.1.1"] {
            assert!(!allow("hooks.test", address), "{address}");
        }
        assert!(allow("localhost", "::1") && !allow("localhost", "10.3.0.1"));
        assert!(!Networks::default().allow("hooks.test", "169.254.1.1".parse().unwrap()));
        for wrong in ["", " , ", "reserved", "10.0.0.0/33", "example.com", &"public,".repeat(257)] {
            assert_eq!(Networks::parse(wrong), None, "{wrong}");
        }
    }
}
