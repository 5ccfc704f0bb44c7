use std::{fs, io};

use kvsim_core::types::{Duration, Key, Value};
use kvsim_sim::api::{Error, KeyAction, KeyRequest, OpReport};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};
use proptest::prelude::*;

use super::input::Input;
use super::lines::{EXACT, LONE_RETURN_REMEDY, format_line, max_line, parse_line};
use super::window::MAX_BYTES;
use super::*;
use crate::command::CommandBackend;
use crate::command::execute::get;
use crate::command::grammar::{Delimiter, FileLayout};
use crate::command::render::{TextStyle, text};
use crate::command::response::LoadReport;
use crate::command::spool::SpoolReader;
use crate::command::{CommandFile, InputSpool, units};

mod checks;
mod saved_files;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

fn cluster() -> Cluster {
    let config = ClusterConfig { nodes: 1, replicas: 1, vnodes: 1, ..ClusterConfig::default() };
    Cluster::open(config, Backing::Memory).unwrap().0
}

fn put(
    cluster: &mut Cluster,
    key: &[u8],
    value: Value,
    options: &RequestOptions,
) -> Result<OpReport, Error> {
    cluster.call(KeyRequest::new(key, KeyAction::Put(value), options)?)
}

/// Loads a file with this content into a new cluster.
fn loaded(content: &[u8]) -> (Cluster, Result<LoadReport, CommandError>) {
    loaded_as(None, content)
}

fn dump(
    backend: &mut dyn CommandBackend,
    path: &Path,
    format: Option<FileFormat>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    super::dump(backend, &mut Output::create(path, format)?, format, options, progress)
}

fn bytes_of(mut lines: SpoolReader) -> Vec<u8> {
    let mut bytes = Vec::new();
    io::copy(&mut lines, &mut bytes).unwrap();
    bytes
}

fn loaded_as(
    format: Option<FileFormat>,
    content: &[u8],
) -> (Cluster, Result<LoadReport, CommandError>) {
    loaded_with(&FileLayout { format, ..FileLayout::default() }, content)
}

fn loaded_with(layout: &FileLayout, content: &[u8]) -> (Cluster, Result<LoadReport, CommandError>) {
    let mut cluster = cluster();
    let overwrites = false;
    let result = load_into(&mut cluster, layout, overwrites, content);
    (cluster, result)
}

fn load_into(
    backend: &mut dyn CommandBackend,
    layout: &FileLayout,
    overwrites: bool,
    content: &[u8],
) -> Result<LoadReport, CommandError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    load_file(backend, layout, overwrites, file.path())
}

fn load_file(
    backend: &mut dyn CommandBackend,
    layout: &FileLayout,
    overwrites: bool,
    path: &Path,
) -> Result<LoadReport, CommandError> {
    let rows = CommandFile::new(&InputSpool::default()).rows(path, layout, backend, &mut |_| {})?;
    let load = Load { path, options: &RequestOptions::default(), overwrites };
    load.run(backend, &rows, &mut |_| {})
}

fn read(cluster: &mut Cluster, key: &[u8]) -> ReadReport {
    get(cluster, key, &RequestOptions::default()).unwrap()
}

#[track_caller]
fn assert_refused(content: &[u8], problem: &str) {
    let (cluster, result) = loaded(content);
    let error = result.unwrap_err().to_string();
    assert!(error.contains(problem), "{}: {error}", content.escape_ascii());
    assert_eq!(cluster.inspect().count(), 0, "{}: {error}", content.escape_ascii());
}

/// Returns bytes that are rich in those which mean something in a file.
fn awkward_bytes(least: usize) -> impl Strategy<Value = Vec<u8>> {
    let marks: [&[u8]; 14] = [
        b"\t",
        b"\n",
        b"\r",
        b"\r\n",
        b" ",
        b"#",
        b"\"",
        b"\\",
        b"\0",
        b"\tttl=5s",
        b"\xff\xfe",
        b"\xfe\xff",
        BYTE_ORDER_MARK,
        EXACT,
    ];
    let mark = prop::sample::select(marks.map(<[u8]>::to_vec).to_vec());
    let part = prop_oneof![mark, any::<u8>().prop_map(|byte| vec![byte])];
    prop::collection::vec(part, least..4).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 600,
        ..ProptestConfig::default()
    })]

    #[test]
    fn text_survives_every_format(
        format in prop::sample::select(FileFormat::ALL.to_vec()),
        keys in prop::collection::btree_map(
            "[,;|\"\t\r\n \\\\#1é\0\u{feff}'=-]{1,4}",
            "[,;\"\t\r\n \\\\{}1é\0'=@+-]{0,5}",
            0..5,
        ),
    ) {
        let mut source = cluster();
        for (key, value) in &keys {
            put(&mut source, key.as_bytes(), value.as_bytes().into(), &RequestOptions::default())
                .unwrap();
        }
        let dumped = dump(
            &mut source,
            Path::new("-"),
            Some(format),
            &RequestOptions::default(),
            &mut |_| {},
        );
        // No table may hold a NUL, because that is how UTF-16 without a mark looks.
        let has_nul = keys.iter().any(|(key, value)| key.contains('\0') || value.contains('\0'));
        if has_nul && format != FileFormat::JsonLines {
            prop_assert!(dumped.unwrap_err().to_string().contains("binary data"));
            return Ok(());
        }
        let Ok(Response::Dumped { lines: Some(content), .. }) = dumped else {
            panic!("{dumped:?}")
        };

        let (mut target, result) = loaded_as(Some(format), &bytes_of(content));
        prop_assert_eq!(result.unwrap().keys, keys.len() as u64);
        for (key, value) in &keys {
            prop_assert_eq!(read(&mut target, key.as_bytes()).value, Some(value.as_bytes().into()));
        }
    }

    #[test]
    fn keys_survive_dump_and_load(
        keys in prop::collection::btree_map(
            awkward_bytes(1),
            (
                awkward_bytes(0),
                prop::option::weighted(0.3, 1_000_000..=units::MAX_DURATION.as_micros()),
            ),
            1..5,
        ),
    ) {
        let mut source = cluster();
        for (key, (value, ttl)) in &keys {
            let options = RequestOptions {
                ttl: ttl.map(std::time::Duration::from_micros),
                ..RequestOptions::default()
            };
            put(&mut source, key, value[..].into(), &options).unwrap();
        }
        let waited = Duration::from_millis(500);
        source.advance(waited);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys.tsv");
        dump(&mut source, &path, None, &RequestOptions::default(), &mut |_| {}).unwrap();

        let (mut target, result) = loaded(&fs::read(path).unwrap());
        prop_assert_eq!(
            (result.unwrap().keys, target.inspect().count()),
            (keys.len() as u64, keys.len() as u64)
        );
        for (key, (value, ttl)) in &keys {
            let found = read(&mut target, key);
            prop_assert_eq!(
                (found.value.as_deref(), found.ttl.is_some()),
                (Some(&value[..]), ttl.is_some())
            );
            if let Some((left, ttl)) = found.ttl.map(Duration::from).zip(*ttl) {
                // A key has aged by the wait at least, and at most by the time of both clusters.
                let aged = Duration::from_micros(ttl) - left;
                prop_assert!(
                    (waited..=source.now().since_start() + target.now().since_start())
                        .contains(&aged)
                );
            }
        }
    }
}

#[test]
fn further_columns_belong_to_the_value() {
    let (mut cluster, _) = loaded(b"a\t1\tttl=5s\n\"b\"\t\"1\"\tttl=5s\n");
    for (key, value) in [("a", "1\tttl=5s"), ("\"b\"", "\"1\"\tttl=5s")] {
        let found = read(&mut cluster, key.as_bytes());
        assert_eq!((found.value.as_deref(), found.ttl), (Some(value.as_bytes()), None));
    }
}

#[test]
fn invalid_ttl_is_refused() {
    for field in ["ttl=0s", "ttl=5", "ttl=", "5s", "ttl=5s\tttl=6s", "ttl=36501d"] {
        assert_refused(format!("\t\"a\"\t\"1\"\t{field}\n").as_bytes(), "is not a TTL");
    }
}

#[test]
fn longest_line_can_be_loaded() {
    let ttl = units::MAX_DURATION - Duration::from_micros(1);
    assert!(format_line(&[0; Key::MAX_LEN], &[0; 10], Some(ttl)).len() <= max_line(10));
    assert_eq!(
        parse_line(1, &format_line(b"a", b"1", Some(Duration::MAX))).unwrap().ttl,
        Some(units::MAX_DURATION)
    );
}

#[test]
fn return_inside_a_value_gets_a_hint() {
    assert_refused(b"a\t1\r2\n", LONE_RETURN_REMEDY);
}

#[test]
fn exact_file_keeps_carriage_returns() {
    let header = LONE_RETURN_REMEDY.split('`').nth(1).unwrap();
    let (mut cluster, result) = loaded(format!("{header}\na\t1\rb\t2\r\n").as_bytes());
    assert_eq!(read(&mut cluster, b"a").value.as_deref(), Some(&b"1\rb\t2\r"[..]));
    assert_eq!(result.unwrap().keys, 1);
}

#[test]
fn other_formats_of_a_spreadsheet_are_named() {
    assert_refused(b"name,age\nann,3\n", "--as csv");
    assert_refused(b"name;age\nann;3\n", "--as csv");
    assert_refused(b"[1,2]\n", "JSON array");
    for header in ["key\tvalue\n", "\nKey\tVALUE\r\n", "\u{feff}key\tvalue\r"] {
        assert!(loaded(header.as_bytes()).1.unwrap().notes[0].contains("--as tsv"), "{header}");
    }
    assert_refused(b"PK\x03\x04\t1\n", "is a ZIP archive");
    assert_refused(b" \na\t1\n", "line 1 has no tab");
}

#[test]
fn header_counts_as_a_line_but_not_a_key() {
    for bad in ["no tab\n", "\tno key\n"] {
        let (_, result) = loaded(&[EXACT, b"a\t1\n", bad.as_bytes()].concat());
        let error = result.unwrap_err().to_string();
        assert!(error.contains("line 3 "), "{error}");
    }
}

#[test]
fn bad_row_is_reported_with_its_line() {
    let rows: [(&[u8], _); 6] = [
        (b"b,\"2\r\nc,\"x y\"\r\n", "line 5 has text after a closing quote"),
        (b"b,2\0\r", "line 5 holds a NUL"),
        (b"b,2,3", "line 5 has 3 columns instead of 2"),
        (b"b,\"2\r\nc,3\r\n", "line 5 has a quote that is not closed"),
        (b"b,caf\xe9\r\n", "line 5 is not UTF-8"),
        (b",2\r\n", "line 5 of "),
    ];

    for (row, problem) in rows {
        let (cluster, result) =
            loaded_as(Some(FileFormat::Csv), &[b"k,v\r\n\r\na,\"one\r\ntwo\"\r\n", row].concat());
        let error = result.unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
        assert_eq!(cluster.inspect().count(), 0, "{error}");
    }
}

#[test]
fn csv_delimiter_is_detected() {
    let semicolons = [
        "\u{feff}item;price",
        "\r\nitem;price,net,EUR",
        "\u{feff}\r\nitem;price",
        "item, name;price\nmilk;2",
        "item,name;price\n\nrice,red;\"1,\n2\"\nmilk;2",
        "item;\"price, net\"",
        "\"item\";price,net",
        "item; price",
        ";price",
        "\u{feff}\"a,\"\"b\"\",\nc\";price",
        "sep=;\r\na,b;price",
        "SEP=;\na,b;price\nmilk,whole;2",
    ];
    let commas =
        ["item,a;b;c", "\"a;b\",price", "27\" wide,price", "a, b; c\nmilk,2", "sep=,\na;b,c"];

    let bars = ["item|price", "item, name|price; net\nmilk|2"];

    for (headers, row, value) in [
        (&semicolons[..], "tea;3,50", "3,50"),
        (&commas[..], "tea,3;50", "3;50"),
        (&bars[..], "tea|3,50", "3,50"),
    ] {
        for header in headers {
            let content = format!("{header}\r\n{row}");
            let (mut cluster, result) = loaded_as(Some(FileFormat::Csv), content.as_bytes());
            assert_eq!(result.unwrap().bytes, content.len() as u64, "{header}");
            let found = read(&mut cluster, b"tea").value;
            assert_eq!(found.as_deref(), Some(value.as_bytes()), "{header}");
        }
    }
}

#[test]
fn ambiguous_delimiter_must_be_named() {
    let late_difference = format!("a,b;c\n{}2,3\n", "1,2;3\n".repeat(20));
    for content in [
        "Name, Vorname; Alter\nMeier, Hans; 34\nMeier, Eva; 29\n",
        "\u{feff}item;price,net\r\n\r\ntea;3,50",
        "a,b;\"c\nd\"\n1,2;3\n",
        "tea;3,50",
        "Name, Vorname|Alter\nMeier, Hans|34\nMeier, Eva|29\n",
        "a,b;c\nneither\n",
        &late_difference,
    ] {
        let (cluster, result) = loaded_as(Some(FileFormat::Csv), content.as_bytes());
        let error = result.unwrap_err().to_string();
        assert!(error.contains("--delimiter"), "{content}: {error}");
        assert_eq!(cluster.inspect().count(), 0, "{content}");
    }
}

#[test]
fn named_delimiter_is_used() {
    for (delimiter, first_line, key) in [
        (Some(Delimiter::Comma), "", "1"),
        (Some(Delimiter::Semicolon), "", "1,2"),
        (Some(Delimiter::Bar), "\u{feff}", "1,2;3"),
        (None, "\u{feff}sep=|\r\n", "1,2;3"),
        (Some(Delimiter::Semicolon), "sep=,\n", "1,2"),
    ] {
        let layout = FileLayout { format: Some(FileFormat::Csv), delimiter, ..Default::default() };
        let content = format!("{first_line}a,b;c|d\n1,2;3|4\n");
        let (mut cluster, result) = loaded_with(&layout, content.as_bytes());
        assert_eq!(result.unwrap().keys, 1, "{content}");
        assert!(read(&mut cluster, key.as_bytes()).value.is_some(), "{delimiter:?}: {content}");
    }
}

#[test]
fn delimiter_detection_ends_with_the_file() {
    for content in ["", "\n\n", "sep=;", "\"a\";b"] {
        assert_eq!(loaded_as(Some(FileFormat::Csv), content.as_bytes()).1.unwrap().keys, 0);
    }
    let error = loaded_as(Some(FileFormat::Csv), b"\"a;b\n1;2").1.unwrap_err();
    assert!(error.to_string().contains("line 1 has a quote that is not closed"), "{error}");
}

#[test]
fn first_line_of_another_format_gets_a_hint() {
    for (line, hint) in
        [("{}", "--as jsonl"), ("[1]", "jq -c"), ("a,b", "--as csv"), ("a|b", "--as csv")]
    {
        assert_refused(line.as_bytes(), hint);
        let later = loaded(format!("a\t1\n{line}").as_bytes()).1.unwrap_err().to_string();
        assert!(later.contains("fix the line"), "{later}");
    }
    assert_refused(b"word", "fix the line");
}

#[test]
fn json_null_is_a_value_but_not_a_key() {
    let (_, result) = loaded_as(Some(FileFormat::JsonLines), br#"{"key":null,"value":1}"#);
    assert!(result.unwrap_err().to_string().contains("line 1 has null as its key"));
    let (mut cluster, _) = loaded_as(Some(FileFormat::JsonLines), br#"{"key":"a","value":null}"#);
    assert_eq!(read(&mut cluster, b"a").value.as_deref(), Some(&b"null"[..]));
}

#[test]
fn largest_value_loads_from_escaped_json() {
    let size = cluster().max_value();
    let line = json_lines::format_object("a", &"\u{1}".repeat(size));
    let (mut cluster, result) = loaded_as(Some(FileFormat::JsonLines), &line);
    result.unwrap();
    assert_eq!(read(&mut cluster, b"a").value.unwrap().len(), size);
}

#[test]
fn overlong_line_is_not_split() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "123\n1234\n").unwrap();
    let mut input = Input::open(file.path(), 4).unwrap();
    assert_eq!(input.advance(), Ok(true));
    assert_eq!(input.advance(), Err(input::too_long(2)));
}

#[test]
fn key_that_looks_like_a_file_signature_survives() {
    for key in [BYTE_ORDER_MARK, b"PK\x03\x04", b"\x1f\x8b\x08", b"\xff\xfe"] {
        let (mut cluster, result) = loaded(&format_line(key, b"1", None));
        result.unwrap();
        assert!(read(&mut cluster, key).value.is_some(), "{key:?}");
    }
}

#[test]
fn repeated_keys_suggest_another_column() {
    for (format, header, row) in [
        (None, "", "a\t1\n"),
        (Some(FileFormat::Csv), "k,v\n", "a,1\n"),
        (Some(FileFormat::JsonLines), "", "{\"key\":1,\"value\":2}\n"),
    ] {
        for rows in [1, 2] {
            let content = header.to_owned() + &row.repeat(rows);
            let notes = loaded_as(format, content.as_bytes()).1.unwrap().notes;
            assert_eq!(notes.concat().contains("--key"), rows == 2, "{notes:?}");
        }
    }
}

#[test]
fn dump_refuses_a_misleading_extension() {
    let directory = tempfile::tempdir().unwrap();
    let options = RequestOptions::default();
    for (name, hint) in [("a.json", ".jsonl"), ("a.XLSX", ".csv"), ("a.csv.gz", ".tsv")] {
        let path = directory.path().join(name);
        let error = dump(&mut cluster(), &path, None, &options, &mut |_| {}).unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
        assert!(!path.exists(), "{error}");
        // `--as` overrides the extension.
        dump(&mut cluster(), &path, Some(FileFormat::JsonLines), &options, &mut |_| {}).unwrap();
    }
}

/// Returns three nodes with `keys` keys. On a single node, reads would take no virtual time.
fn filled(keys: usize, options: &RequestOptions) -> Cluster {
    let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
    let mut cluster = Cluster::open(config, Backing::Memory).unwrap().0;
    fill(&mut cluster, keys, false, options, &mut |_| {}).unwrap();
    cluster
}

/// Puts 500 keys with this TTL and dumps them by gets, which take time. Returns the number of keys
/// before the dump, its size, and the printed text.
fn dumped_with_ttl(milliseconds: u64) -> (u64, DumpSize, String) {
    let ttl = Some(Duration::from_millis(milliseconds).into());
    let mut cluster = filled(500, &RequestOptions { ttl, ..RequestOptions::default() });
    let listed = cluster.inspect().count();
    let by_gets = RequestOptions::default().via("node1");
    let response = dump(&mut cluster, Path::new("-"), None, &by_gets, &mut |_| {}).unwrap();
    let printed = String::from_utf8(text::render(&response, TextStyle::default())).unwrap();
    let Response::Dumped { size, .. } = response else { panic!("{response:?}") };
    (listed, size, printed)
}

/// One at a time, the reads would take about 500 ms.
#[test]
fn dump_outruns_short_ttls() {
    let (_, size, printed) = dumped_with_ttl(100);
    assert_eq!((size.keys, size.missing), (500, 0));
    assert!(!printed.contains("Left out"), "{printed}");
}

#[test]
fn dump_counts_expired_keys() {
    let (listed, size, printed) = dumped_with_ttl(10);
    assert_eq!(size.keys + size.missing, listed);
    assert!(printed.contains(&format!("Left out {} keys", size.missing)), "{printed}");
}

#[test]
fn large_values_are_read_one_at_a_time() {
    let options = RequestOptions::default().via("node1");
    let virtual_time = |bytes| {
        let mut cluster = filled(1, &options);
        for key in b'a'..=b'h' {
            put(&mut cluster, &[key], vec![0; bytes].into(), &options).unwrap();
        }
        let before = cluster.now();
        dump(&mut cluster, Path::new("-"), None, &options, &mut |_| {}).unwrap();
        cluster.now().since(before)
    };
    assert!(virtual_time(MAX_BYTES) > virtual_time(1) * 2);
}
