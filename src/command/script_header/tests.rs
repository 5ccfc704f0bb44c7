use super::*;

#[test]
fn header_sets_cluster_options() {
    let folder = tempfile::tempdir().unwrap();
    let shape = |text: &str| {
        let path = folder.path().join("script");
        std::fs::write(&path, text).unwrap();
        let config = from_file(&path, &FileAccess::Any)?.apply(&settings::defaults()).unwrap();
        Ok::<_, String>((config.nodes, config.seed))
    };

    assert_eq!(
        shape("\u{feff}# What to look at.\r\n\r\n# with: --nodes 5 --seed=7\r\nput a 1\n"),
        Ok((5, 7))
    );
    assert_eq!(shape("put a 1\n# with: --nodes 5\n"), Ok((3, 1)), "only comments stand before it");

    for (flags, said) in [
        ("--data-dir x", "does not take '--data-dir'"),
        ("--trust", "does not take '--trust'"),
        ("--connect etcd://a:1", "does not take '--connect'"),
        ("--recover prefix", "does not take '--recover'"),
        ("--nodes many", "'many' for `--nodes`"),
        ("--replicas 0", "'0' for `--replicas`"),
        ("--latency soon", "'soon' for `--latency`"),
        ("--capacity 0", "'0' for `--capacity` (expected a number of requests per second"),
        ("--shed 1s", "`--shed` needs a capacity"),
        ("--help", "does not take '--help', only `--nodes`, `--zones`, `--replicas`, "),
        ("five", "does not take 'five'"),
        ("--nodes -1", "'-1' for `--nodes`"),
        ("--nodes", "needs a value for `--nodes`"),
    ] {
        let error = shape(&format!("# with: {flags}\n")).unwrap_err();
        assert!(error.contains(said), "{error}");
    }

    assert!(from_file(Path::new("/nowhere"), &FileAccess::Any).unwrap().is_empty());
}
