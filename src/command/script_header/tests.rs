use super::*;
use crate::command::capacity_flags::CapacityFlags;
use crate::command::cluster_flags::{NodesFlag, SeedFlag};

#[test]
fn header_sets_cluster_options() {
    let folder = tempfile::tempdir().unwrap();
    let shape = |text: &str| {
        let path = folder.path().join("script");
        std::fs::write(&path, text).unwrap();
        from_file(&path, &FileAccess::Any).map(|header| header.cluster)
    };

    let five = ClusterFlags {
        nodes: NodesFlag { value: Some(5) },
        seed: SeedFlag { value: Some(7) },
        ..ClusterFlags::default()
    };
    assert_eq!(
        shape("\u{feff}# What to look at.\r\n# with: --nodes 5 --seed=7\r\nput a 1\n"),
        Ok(five)
    );
    assert_eq!(
        shape("put a 1\n# with: --nodes 5\n"),
        Ok(ClusterFlags::default()),
        "only comments stand before it"
    );

    for (flags, said) in [
        ("--data-dir x", "does not take '--data-dir'"),
        ("--recover prefix", "does not take '--recover'"),
        ("--nodes many", "'many' for `--nodes`"),
        ("--replicas 0", "'0' for `--replicas`"),
        ("--latency soon", "'soon' for `--latency`"),
        ("--capacity 0", "'0' for `--capacity` (expected requests per second from 1 to 1M)"),
        ("--shed 1s", "`--shed` needs a capacity"),
        ("--help", "does not take '--help', only `--nodes`, `--zones`, `--replicas`, "),
        ("five", "does not take 'five'"),
        ("--nodes -1", "'-1' for `--nodes`"),
        ("--nodes", "needs a value for `--nodes`"),
    ] {
        let error = shape(&format!("# with: {flags}\n")).unwrap_err();
        assert!(error.contains(said), "{error}");
    }

    assert_eq!(from_file(Path::new("/nowhere"), &FileAccess::Any), Ok(ScriptHeader::default()));
}

/// A saved script has to repeat its session.
#[test]
fn capacity_flags_survive_a_script() {
    let flags = " --capacity 1500 --service exp --bandwidth 2000B/s --miss-cost 2ms --queue 7 \
                 --shed 900ms --hedge off";
    for flags in [flags, " --hedge 2ms", " --miss-cost 5ms", ""] {
        let config = read(flags, &FileAccess::Any).unwrap().config(ClusterConfig::default());
        assert_eq!(CapacityFlags::from_config(&config).to_string(), flags);
    }
}
