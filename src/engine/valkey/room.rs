//! Space usage in Valkey and Redis: a server's used memory and its `maxmemory`.

use std::sync::Arc;

use kvsim_sim::api::Error;

use super::connection::{Connection, field};
use crate::engine::adapter::{Access, Endpoint, unsupported};
use crate::engine::room::{Footprint, Gauge, Space};

/// The buffers of a connection count towards `maxmemory`, so even reads can evict keys. A replica
/// that catches up evicts none.
pub const FOOTPRINT: Footprint = Footprint {
    per_key: 128,
    per_client: Some(48 << 10),
    keeps_revisions: false,
    reaches_absent_nodes: false,
    gauge: MemoryGauge::boxed,
};

struct MemoryGauge {
    access: Arc<Access>,
    connection: Option<Connection>,
}

impl MemoryGauge {
    fn boxed(access: Arc<Access>) -> Box<dyn Gauge> {
        Box::new(MemoryGauge { access, connection: None })
    }
}

impl Gauge for MemoryGauge {
    fn measure(&mut self, node: &Endpoint) -> Result<Space, Error> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(node, &self.access)?,
        };
        let info = connection.text(&["INFO"])?;
        self.connection = Some(connection);
        parse(&info).ok_or_else(|| {
            let message = format!("{} does not report its memory and a limit", node.name);
            unsupported(message, "give it a `maxmemory`")
        })
    }
}

fn parse(info: &str) -> Option<Space> {
    let number = |name| field(info, name)?.parse::<u64>().ok();
    // Zero stands for no limit, or for an unknown one.
    let limits = ["maxmemory", "total_system_memory"]
        .into_iter()
        .filter_map(number)
        .filter(|limit| *limit > 0);
    let evictions = number("evicted_keys").unwrap_or(0);
    // A full hash table is replaced by one with two pointers for each key.
    let most_keys = info.lines().filter_map(key_count).max().unwrap_or(0);
    let rehash_bytes = most_keys.saturating_mul(16);
    Some(Space {
        used: number("used_memory")?,
        limit: limits.min()?,
        rehash_bytes,
        evictions,
        has_alarm: false,
    })
}

/// Returns the number of keys in a line such as `db0:keys=7,expires=0`.
fn key_count(line: &str) -> Option<u64> {
    let (_database, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
    rest.split(',').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_limits_server_without_maxmemory() {
        let limit =
            |lines: &str| parse(&format!("used_memory:1\r\n{lines}")).map(|space| space.limit);
        assert_eq!(limit("total_system_memory:900\r\nmaxmemory:50\r\n"), Some(50));
        assert_eq!(limit("total_system_memory:900\r\nmaxmemory:0\r\n"), Some(900));
        assert_eq!(limit("maxmemory:0\r\n"), None);
    }

    #[test]
    fn growth_of_the_hash_table_is_reserved() {
        let space = parse(
            "used_memory:1\r\nmaxmemory:9\r\ndb0:keys=2,expires=0\r\ndb3:keys=65530,expires=0\r\n",
        );
        assert_eq!(space.map(|space| space.rehash_bytes), Some(1_048_480));
    }
}
