//! The URL of `--connect`, in the forms that the stores' own clients take.
//!
//! The URL may contain a password, so errors never quote it and `Display` omits the credentials.

use std::fmt;

use percent_encoding::percent_decode_str;

use super::EngineKind;
use crate::engine::live::{NodeAddr, parse_peer};

/// An external cluster, such as `redis://USER:PASSWORD@HOST:PORT/0` or
/// `etcd://HOST:PORT,HOST:PORT`.
#[derive(Clone, PartialEq, Eq)]
pub struct EngineUrl {
    pub(super) kind: EngineKind,
    /// `HOST:PORT` of each node. Only etcd and kvsim URLs can list several.
    pub(super) addresses: Vec<String>,
    pub(super) uses_tls: bool,
    pub(super) database: u32,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
}

impl EngineUrl {
    /// Parses a URL. The port defaults to the engine's standard port.
    pub fn parse(text: &str) -> Result<EngineUrl, &'static str> {
        let (scheme, rest) = text.split_once("://").ok_or(FORM)?;
        let (kind, default_port) = match scheme {
            "kvsim" => return EngineUrl::parse_peers(rest.strip_suffix('/').unwrap_or(rest)),
            "etcd" | "etcds" | "http" | "https" => (EngineKind::Etcd, 2379),
            "valkey" | "valkeys" => (EngineKind::Valkey, 6379),
            "redis" | "rediss" => (EngineKind::Redis, 6379),
            _ => return Err(FORM),
        };
        let uses_tls = ["etcds", "https", "valkeys", "rediss"].contains(&scheme);
        if uses_tls && !cfg!(feature = "tls") {
            return Err(
                "this build has no TLS, so use a release, or run `cargo install --locked --path . \
                 --features tls`",
            );
        }

        // Split `USER:PASSWORD@ADDRESSES/DATABASE?QUERY`, in which only the addresses are required.
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        // Otherwise part of a query could be mistaken for the host.
        if login.contains('?') {
            return Err("write `?` as `%3F` in a password, and `@` as `%40` in a query");
        }
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));

        let (addresses, path) = if kind == EngineKind::Etcd {
            (etcd_addresses(rest, scheme, default_port)?, "")
        } else {
            let (server, path) = rest.split_once('/').unwrap_or((rest, ""));
            (vec![address(server, default_port)?], path)
        };

        // The `db` option overrides the number in the path.
        let database = match database_in(query)?.as_deref().unwrap_or(path) {
            "" => 0,
            _ if kind == EngineKind::Etcd => return Err("etcd has no databases"),
            number => number
                .parse()
                .map_err(|_| "expected a database number, as in `redis://HOST:PORT/0`")?,
        };
        Ok(EngineUrl {
            kind,
            addresses,
            uses_tls,
            database,
            user: decoded(user)?,
            password: decoded(password)?,
        })
    }

    /// Parses the addresses of kvsim's own nodes.
    fn parse_peers(list: &str) -> Result<EngineUrl, &'static str> {
        let peers: Result<Vec<NodeAddr>, _> = list.split(',').map(parse_peer).collect();
        let peers =
            peers.map_err(|_| "expected `kvsim://HOST:PORT` or `kvsim://HOST:PORT,HOST:PORT`")?;
        Ok(EngineUrl {
            kind: EngineKind::Kvsim,
            addresses: peers.into_iter().map(|peer| peer.address).collect(),
            uses_tls: false,
            database: 0,
            user: None,
            password: None,
        })
    }

    /// Returns true if kvsim is a guest there. On its own nodes it is the operator.
    pub(crate) fn is_foreign(&self) -> bool {
        self.kind != EngineKind::Kvsim
    }
}

impl fmt::Display for EngineUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{}{}://{}",
            self.kind.name(),
            if self.uses_tls { "s" } else { "" },
            self.addresses.join(",")
        )?;
        if self.database != 0 {
            write!(out, "/{}", self.database)?;
        }
        Ok(())
    }
}

impl fmt::Debug for EngineUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

/// Parses a comma-separated list of members. Each may repeat the scheme, and end with a slash.
fn etcd_addresses(
    list: &str,
    scheme: &str,
    default_port: u16,
) -> Result<Vec<String>, &'static str> {
    let prefix = format!("{scheme}://");
    let mut addresses = Vec::new();
    for member in list.split(',') {
        let member = member.strip_prefix(&prefix).unwrap_or(member);
        let member = member.strip_suffix('/').unwrap_or(member);
        addresses.push(address(member, default_port)?);
    }
    Ok(addresses)
}

/// Returns `HOST:PORT`.
fn address(text: &str, default_port: u16) -> Result<String, &'static str> {
    // An IPv6 address has colons of its own, inside brackets.
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| FORM)?),
        _ => (text, default_port),
    };
    let is_host =
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_[]:".contains(c));
    if is_host && port > 0 { Ok(format!("{host}:{port}")) } else { Err(FORM) }
}

/// Returns the `db` option. Skips client tuning options and rejects all others, because ignoring
/// `ssl=true` would send the password in the clear.
fn database_in(query: &str) -> Result<Option<String>, &'static str> {
    let mut database = None;
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*name {
            "db" => database = Some(value.into_owned()),
            name if name.to_ascii_lowercase().contains("timeout") || TUNING.contains(&name) => {}
            _ => {
                return Err(
                    "the option after `?` is unknown, so omit it (for TLS, use `rediss://` and so \
                     on)",
                );
            }
        }
    }
    Ok(database)
}

/// Percent-decodes a user or password; `None` if empty.
fn decoded(text: &str) -> Result<Option<String>, &'static str> {
    let text = percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| "the user and the password must be UTF-8")?;
    Ok(if text.is_empty() { None } else { Some(text.into_owned()) })
}

const FORM: &str = "expected `etcd://HOST:PORT`, `valkey://HOST:PORT`, `redis://HOST:PORT` or \
     `kvsim://HOST:PORT` (for TLS, `etcds://` and so on)";
/// Options of redis-py, go-redis and ioredis that change neither the server nor the data.
const TUNING: [&str; 10] = [
    "client_name",
    "decode_responses",
    "encoding",
    "family",
    "health_check_interval",
    "max_connections",
    "max_retries",
    "pool_size",
    "protocol",
    "socket_keepalive",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_forms_are_understood() {
        for (text, shown) in [
            ("etcd://db.example.org", "etcd://db.example.org:2379"),
            ("http://a:1/,http://b:2,c", "etcd://a:1,b:2,c:2379"),
            ("valkey://10.0.0.1:7000/", "valkey://10.0.0.1:7000"),
            ("redis://[::1]/0", "redis://[::1]:6379"),
            ("redis://me:secret@a/3?protocol=3&socket_timeout=5", "redis://a:6379/3"),
            ("kvsim://localhost:8081,127.0.0.1:8082/", "kvsim://127.0.0.1:8081,127.0.0.1:8082"),
            ("redis://a?db=4", "redis://a:6379/4"),
        ] {
            let url = EngineUrl::parse(text).unwrap();
            assert_eq!([url.to_string(), format!("{url:?}")], [shown; 2]);
            assert_eq!(EngineUrl::parse(shown).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn login_is_decoded() {
        let login = |text| EngineUrl::parse(text).map(|url| [url.user, url.password]).unwrap();
        assert_eq!(login("redis://me@a"), [Some("me".to_owned()), None]);
        assert_eq!(login("redis://:p%3F:/@x@a/1"), [None, Some("p?:/@x".to_owned())]);
    }

    #[test]
    fn invalid_url_is_refused() {
        let hosts = [
            "",
            "etcd",
            "etcd://",
            "ftp://a:1",
            "redis://a:0",
            "redis://a:x",
            "redis://a,b",
            "http://a,https://b",
        ];
        let rests = [
            "redis://a/x",
            "etcd://a/3",
            "etcd://a?db=1",
            "redis://a?ssl=true",
            "redis://a?password=x@y",
        ];

        for wrong in
            hosts.into_iter().chain(rests).chain(["kvsim://a", "kvsim://me@a:1", "kvsim://a:1/0"])
        {
            assert!(EngineUrl::parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(EngineUrl::parse("rediss://a").is_ok(), cfg!(feature = "tls"));
    }
}
