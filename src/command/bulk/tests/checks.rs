//! `load` checks the whole file before it writes.

use kvsim_sim::api::{Error, KeyRequest, OpReport, Scanned};

use kvsim_core::types::Value;

use super::*;

/// A cluster that `load` must treat as a real store, so it can only send requests.
struct Remote(Cluster);

impl Backend for Remote {
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        self.0.call(request)
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        self.0.scan()
    }
}

impl CommandBackend for Remote {}

/// Runs `test` on the simulator and on a real store. Each has `key1` and `key2`.
fn on_each_backend(prepare: impl Fn(&mut Cluster), test: impl Fn(&mut dyn CommandBackend)) {
    let prepared = || {
        let mut cluster = filled(2, &RequestOptions::default());
        prepare(&mut cluster);
        cluster
    };
    test(&mut prepared());
    test(&mut Remote(prepared()));
}

fn try_load(backend: &mut dyn CommandBackend, content: &str) -> Result<u64, String> {
    let overwrites = false;
    let result = load_into(backend, &FileLayout::default(), overwrites, content.as_bytes());
    result.map(|report| report.keys).map_err(|error| error.to_string())
}

fn value_of(backend: &mut dyn CommandBackend, key: &str) -> Option<Value> {
    get(backend, key.as_bytes(), &RequestOptions::default()).unwrap().value
}

#[test]
fn different_values_need_overwrite() {
    let file = "new\t1\nkey1\tother\nkey2\tother\n";
    let test = |backend: &mut dyn CommandBackend| {
        let error = try_load(backend, file).unwrap_err();
        for part in ["line 2 of", "first of 2 rows", "'key1'", "nothing was changed", "--overwrite"]
        {
            assert!(error.contains(part), "{error}");
        }
        assert_eq!(value_of(backend, "new"), None);

        let overwrites = true;
        load_into(backend, &FileLayout::default(), overwrites, file.as_bytes()).unwrap();
        assert_eq!(value_of(backend, "key1").unwrap()[..], *b"other");
    };
    on_each_backend(|_| {}, test);
}

#[test]
fn only_the_last_row_of_a_key_counts() {
    let test = |backend: &mut dyn CommandBackend| {
        assert_eq!(try_load(backend, "key1\tother\nkey1\tvalue1\n"), Ok(1));
        assert_eq!(value_of(backend, "key1").unwrap()[..], *b"value1");
        assert!(try_load(backend, "key1\tvalue1\nkey1\tother\n").unwrap_err().contains("line 2"));
    };
    on_each_backend(|_| {}, test);
}

#[test]
fn ttl_must_match_in_kind() {
    let test = |backend: &mut dyn CommandBackend| {
        let with_ttl = |key| format!("\t\"{key}\"\t\"value1\"\tttl=1h\n");
        assert!(try_load(backend, &with_ttl("key1")).unwrap_err().contains("without a TTL"));
        assert_eq!(try_load(backend, &with_ttl("a")), Ok(1));
        assert_eq!(try_load(backend, &with_ttl("a")), Ok(1));
        assert!(try_load(backend, "a\tvalue1\n").unwrap_err().contains("but with a TTL"));
    };
    on_each_backend(|_| {}, test);
}

#[test]
fn deleted_and_expired_keys_are_free() {
    let remove = |cluster: &mut Cluster| {
        cluster.delete("key1", &RequestOptions::default()).unwrap();
        let ttl = Some(std::time::Duration::from_millis(10));
        put(cluster, b"key2", b"x"[..].into(), &RequestOptions { ttl, ..Default::default() })
            .unwrap();
        cluster.advance(Duration::from_millis(20));
    };
    on_each_backend(remove, |backend| assert_eq!(try_load(backend, "key1\t1\nkey2\t2\n"), Ok(2)));
}

#[test]
fn unreadable_key_refuses_the_file() {
    let kill_two = |cluster: &mut Cluster| {
        cluster.kill("node1").unwrap();
        cluster.kill("node2").unwrap();
    };
    on_each_backend(kill_two, |backend| {
        let error = try_load(backend, "a\t1\n").unwrap_err();
        assert!(error.contains("cannot read the key 'a'"), "{error}");
    });
}

#[test]
fn simulator_checks_in_no_virtual_time() {
    let mut cluster = filled(2, &RequestOptions::default());
    let before = (cluster.now(), cluster.inspect().event_hash());
    assert!(try_load(&mut cluster, "key1\tother\n").is_err());
    assert_eq!((cluster.now(), cluster.inspect().event_hash()), before);
}

#[test]
fn bad_rows_are_counted() {
    assert_refused(
        b"a\t1\nb\nc\t3\n\t4\n",
        "line 2 has no tab between key and value (the first of 2",
    );
    assert_refused(b"a\t1\n\t4\nb\n", "(the first of 2 bad rows)");
    assert_refused("b\n".repeat(2_000).as_bytes(), "at least 1,000 bad rows");
}

#[test]
fn large_values_count_among_the_bad_rows() {
    let large = format!("a\t{}\n", "x".repeat(101));
    let error = |file: &str| {
        let config = ClusterConfig { max_value: 100, ..ClusterConfig::default() };
        try_load(&mut Cluster::open(config, Backing::Memory).unwrap().0, file).unwrap_err()
    };
    for (file, first, count) in [
        (format!("b\t1\n{large}bad\n{large}"), "line 2 of", "of 3 bad rows"),
        (format!("b\t1\nbad\n{large}"), "line 2 has no tab", "of 2 bad rows"),
        (format!("b\t1\n{large}{}", "bad\n".repeat(2_000)), "line 2 of", "at least 1,000"),
        (large.repeat(2_000), "line 1 of", "at least 1,000"),
    ] {
        let error = error(&file);
        assert!(error.contains(first) && error.contains(count), "{error}");
    }
}

#[test]
fn large_value_names_the_limit_in_every_format() {
    let formats = [
        (None, "a\tVALUE\n"),
        (Some(FileFormat::Csv), "k,v\na,VALUE\n"),
        (Some(FileFormat::Tsv), "k\tv\na\t\"VALUE\"\n"),
        (Some(FileFormat::JsonLines), r#"{"key":"a","value":"VALUE"}"#),
    ];
    for (format, template) in formats {
        // The second size is beyond the longest line that could hold a value of 100 bytes.
        for size in [101, 20_000] {
            let config = ClusterConfig { max_value: 100, ..ClusterConfig::default() };
            let mut cluster = Cluster::open(config, Backing::Memory).unwrap().0;
            let content = template.replace("VALUE", &"x".repeat(size));
            let layout = FileLayout { format, ..FileLayout::default() };
            let error = load_into(&mut cluster, &layout, false, content.as_bytes()).unwrap_err();
            assert!(error.to_string().contains("--max-value"), "{error}");
        }
    }
}

/// Only Unix makes the file sparse.
#[cfg(unix)]
#[test]
fn file_beyond_the_limits_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(5 << 30).unwrap();
    let result = load_file(&mut cluster(), &FileLayout::default(), true, file.path());
    let error = result.unwrap_err().to_string();
    assert!(error.contains("larger than 4 GiB"), "{error}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn file_beyond_the_memory_is_refused() {
        let config = ClusterConfig { nodes: 7, replicas: 7, ..ClusterConfig::default() };
        let mut cluster = Cluster::open(config, Backing::Memory).unwrap().0;
        let value = "x".repeat(1_000_000);
        let file: String = (0..420).map(|key| format!("{key}\t{value}\n")).collect();
        assert!(try_load(&mut cluster, &file).unwrap_err().contains("up to line 409 exceed"));
        assert_eq!(cluster.inspect().count(), 0);
    }
}
