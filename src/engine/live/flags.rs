//! The command-line flags of `kvsim client`.

use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU16;

use super::NodeAddr;

/// The flags of `kvsim client` itself.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ClientFlags {
    /// The nodes to connect to. New ones form a cluster, or join that of the others
    #[arg(
        long,
        value_name = "HOST:PORT,..",
        value_delimiter = ',',
        value_parser = parse_peer,
        default_value = DEFAULT_PEERS
    )]
    pub peers: Vec<NodeAddr>,

    /// Run these commands and exit
    #[arg(short = 'c', value_name = "COMMANDS", allow_hyphen_values = true)]
    pub commands: Option<String>,
}

impl ClientFlags {
    /// Returns the address of the first peer that is named twice.
    pub(crate) fn duplicate_peer(&self) -> Option<&str> {
        for (index, peer) in self.peers.iter().enumerate() {
            if self.peers[..index].contains(peer) {
                return Some(&peer.address);
            }
        }
        None
    }
}

/// Parses a host and a port. A node on this machine is named after its port, as it names itself by
/// default.
pub(crate) fn parse_peer(text: &str) -> Result<NodeAddr, &'static str> {
    const EXPECTED: &str = "expected HOST:PORT, such as 127.0.0.1:8081";
    // Split at the last colon, because IPv6 addresses contain colons.
    let (host, port) = text.rsplit_once(':').ok_or(EXPECTED)?;
    if !is_host(host) {
        return Err(EXPECTED);
    }
    let port: NonZeroU16 = port.parse().map_err(|_| "the port must be a number from 1 to 65535")?;

    // Two spellings of one address must be equal, or a duplicate peer would go unnoticed.
    let host = if host.eq_ignore_ascii_case("localhost") { "127.0.0.1" } else { host };
    let address = format!("{}:{port}", host.to_ascii_lowercase());
    let is_local = host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let name = if is_local { port.to_string() } else { address.clone() };
    Ok(NodeAddr { name, address, identity: None })
}

/// Returns true for a name, an IPv4 address, or an IPv6 address in brackets.
fn is_host(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-'))
        }
    }
}

/// The addresses used in the guide.
pub(crate) const DEFAULT_PEERS: &str = "127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_parses_as_host_and_port() {
        let contact =
            |text| parse_peer(text).map(|NodeAddr { name, address, .. }| (name, address)).unwrap();

        assert_eq!(contact("127.0.0.1:8081"), ("8081".to_owned(), "127.0.0.1:8081".to_owned()));
        assert_eq!(contact("LocalHost:8081"), ("8081".to_owned(), "127.0.0.1:8081".to_owned()));
        assert_eq!(
            contact("Example.org:80"),
            ("example.org:80".to_owned(), "example.org:80".to_owned())
        );
        assert_eq!(contact("[::2]:80"), ("[::2]:80".to_owned(), "[::2]:80".to_owned()));

        for wrong in [
            "",
            "8081",
            "127.0.0.1",
            "127.0.0.1:0",
            "127.0.0.1:70000",
            ":80",
            "a b:80",
            "a/b:80",
            "[x]:80",
        ] {
            assert!(parse_peer(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn duplicate_peer_is_found_after_normalizing() {
        let flags = |peers: &[&str]| {
            let peers = peers.iter().map(|text| parse_peer(text).unwrap()).collect();
            ClientFlags { peers, commands: None }
        };
        assert_eq!(
            flags(&["a:1", "localhost:1", "127.0.0.1:1"]).duplicate_peer(),
            Some("127.0.0.1:1")
        );
        assert_eq!(flags(&["a:1", "b:1"]).duplicate_peer(), None);
    }
}
