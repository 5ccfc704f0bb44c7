//! A file as people save it gives the same keys as a clean one.

use super::*;

/// Returns the keys and values that a file loads, as a native dump.
#[track_caller]
fn contents(format: Option<FileFormat>, file: &[u8]) -> String {
    let (mut cluster, result) = loaded_as(format, file);
    result.unwrap_or_else(|error| panic!("{}: {error}", file.escape_ascii()));
    String::from_utf8(dumped(&mut cluster, None).0).unwrap()
}

fn dumped(cluster: &mut Cluster, format: Option<FileFormat>) -> (Vec<u8>, DumpSize) {
    match dump(cluster, Path::new("-"), format, &RequestOptions::default(), &mut |_| {}) {
        Ok(Response::Dumped { lines: Some(lines), size, .. }) => (bytes_of(lines), size),
        other => panic!("{other:?}"),
    }
}

fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    let utf_16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    [text.into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes), marked.clone().into()]
}

#[test]
fn encodings_and_line_ends_do_not_matter() {
    let files = [
        (None, "José\tZürich\n\n😀\t2"),
        (Some(FileFormat::Csv), "name;city\nJosé;\"Zürich\"\n\n😀;2"),
        (Some(FileFormat::Tsv), "name\tcity\nJosé\tZürich\n\n😀\t2"),
        (
            Some(FileFormat::JsonLines),
            "{\"key\":\"José\",\"value\":\"Zürich\"}\n\n{\"key\":\"😀\",\"value\":2}",
        ),
    ];
    for (format, clean) in files {
        for line_end in ["\n", "\r\n", "\r"] {
            for last in ["", line_end] {
                for file in encodings(&(clean.replace('\n', line_end) + last)) {
                    assert_eq!(contents(format, &file), "José\tZürich\n😀\t2\n");
                }
            }
        }
    }
}

#[test]
fn rows_and_columns_are_found() {
    for file in [
        "value,key\n3,tea\n",
        "Value, KEY\n3,tea\n",
        "value,name\n3,tea\n",
        "unit,Value,Key\nkg,3,tea\n",
        "name,price,\ntea,3,\n",
        "name;price;;\ntea;3\n",
        "\"name\", \"price\"\n \"tea\",  \"3\"\n",
        ",\n  \nname,price\n,\n\"\",\"\"\ntea,3\n , \n",
        ";;\nname;price;\n;;\ntea;3;\n",
    ] {
        assert_eq!(contents(Some(FileFormat::Csv), file.as_bytes()), "tea\t3\n", "{file}");
    }
}

#[test]
fn other_spaces_and_quoted_returns_are_data() {
    let file = b"k,v\r a, b \rc, \"d,  \"\"e\rf\"\r";
    let expected = " a\t b \n\t\"c\"\t\"d,  \\\"e\\rf\"\n";
    assert_eq!(contents(Some(FileFormat::Csv), file), expected);
}

#[test]
fn doubtful_tables_name_the_cause() {
    for (file, cause) in [
        ("\nPrice list,\n,\nname,price\ntea,3\n", "line 2 looks like a title"),
        ("Price list\nname;price\ntea;3\n", "title above the header"),
        ("Prices, May\nname,price,unit\ntea,3,kg\n", "title above the header"),
        ("name,price,\ntea,3,kg\n", "line 2 has text in a column without a name"),
        ("k\0,\0v\0\n\0", "line 1 holds a NUL"),
    ] {
        let error = loaded_as(Some(FileFormat::Csv), file.as_bytes()).1.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn native_format_takes_any_bytes_but_says_so() {
    let (mut cluster, result) = loaded(b"a\t1\nJos\xe9\t\0\n");
    assert!(result.unwrap().notes[0].contains("1 line as raw bytes, from line 2"));
    assert_eq!(dumped(&mut cluster, None).0, b"\t\"Jos\\xe9\"\t\"\\x00\"\na\t1\n");
}

#[test]
fn formulas_are_guarded_and_restored() {
    let native = "=a\t-5\nb\t+1.5e3\nc\t-inf\nd\t'@x\ne\t'x\nf\t'-5\n";
    let (file, size) = dumped(&mut loaded(native.as_bytes()).0, Some(FileFormat::Csv));
    let expected = "key,value\n'=a,-5\nb,+1.5e3\nc,'-inf\nd,''@x\ne,'x\nf,''-5\n";
    assert_eq!((str::from_utf8(&file).unwrap(), size.guarded), (expected, 4));

    assert_eq!(contents(Some(FileFormat::Csv), &file), native);
    let notes = loaded_as(Some(FileFormat::Csv), &file).1.unwrap().notes;
    assert!(notes.concat().contains("running 4 cells"), "{notes:?}");
    // Another program's apostrophe before a number stays.
    assert_eq!(contents(Some(FileFormat::Csv), b"k,v\na,'-5\n"), "a\t'-5\n");
}

/// `kvsim dump` wrote this at 07cb8f72, with raw bytes on its plain lines.
#[test]
fn released_dump_loads_exactly() {
    let file = b"\0a\t\0\n \t\n\"q\"\t\"\\n\t \n\t\"r\"\t\"1\\r\"\n\xe9\0\t\xff\xfe\n";
    let (mut cluster, result) = loaded(file);
    let pairs: [(&[u8], &[u8]); 5] = [
        (b"\0a", b"\0"),
        (b" ", b""),
        (b"\"q\"", b"\"\\n\t "),
        (b"r", b"1\r"),
        (b"\xe9\0", b"\xff\xfe"),
    ];
    assert_eq!(result.unwrap().keys, 5);
    for (key, value) in pairs {
        assert_eq!(read(&mut cluster, key).value.as_deref(), Some(value));
    }
}

#[test]
fn json_array_is_named_as_the_cause() {
    for file in ["[{\"key\":\"a\",\"value\":1}]", "[\n  {\"key\":\"a\",\"value\":1}\n]\n"] {
        let error = loaded_as(Some(FileFormat::JsonLines), file.as_bytes()).1.unwrap_err();
        assert!(error.to_string().contains("line 1 begins a JSON array"), "{error}");
    }
}

#[test]
fn title_with_two_cells_is_named_as_the_cause() {
    let file = b"Prices,May\nvalue,key\n3,tea\n";
    let error = loaded_as(Some(FileFormat::Csv), file).1.unwrap_err().to_string();
    assert!(error.contains("line 1 looks like a title, and line 2 like a header"), "{error}");
    assert_eq!(contents(Some(FileFormat::Csv), b"key,value\nkey,value\n"), "key\tvalue\n");
}

#[test]
fn table_in_the_native_format_gets_a_note() {
    for file in ["Value\tKey\n1\ta\n", "Name\tNote\tCity\nZoe\t1\tRome\n"] {
        let notes = loaded_as(None, file.as_bytes()).1.unwrap().notes;
        assert!(matches!(&notes[..], [note] if note.contains("add `--as tsv`")), "{notes:?}");
    }
}

#[test]
fn backslash_escapes_are_kept_and_named() {
    let notes = |format, file: &str| loaded_as(format, file.as_bytes()).1.unwrap().notes.concat();
    for format in [None, Some(FileFormat::Tsv)] {
        for cell in [r"C:\\data", r"one\ntwo", r"a\tb", r"\N"] {
            let file = format!("k\tv\na\t{cell}\nb\t{cell}");
            assert!(notes(format, &file).contains("backslashes in 2 lines, from line 2"), "{file}");
            assert!(contents(format, file.as_bytes()).contains(cell), "{file}");
        }
        for cell in [r"C:\data", r"C:\New", r"a\N", r"\"] {
            assert!(!notes(format, &format!("k\tv\na\t{cell}\n")).contains("backslash"), "{cell}");
        }
    }

    // These have no such ambiguity.
    assert_eq!(notes(None, "\t\"a\"\t\"one\\ntwo\"\n"), "");
    assert!(!notes(Some(FileFormat::Csv), "k,v\na,one\\ntwo\n").contains("backslash"));
}

#[test]
fn empty_value_is_quoted_in_csv() {
    let mut cluster = loaded(b"a\t\nb\t1\n").0;
    assert_eq!(dumped(&mut cluster, Some(FileFormat::Csv)).0, b"key,value\n\"a\",\"\"\nb,1\n");
    // Most readers of TSV would keep the quotes.
    assert_eq!(dumped(&mut cluster, Some(FileFormat::Tsv)).0, b"key\tvalue\na\t\nb\t1\n");
}

#[test]
fn flags_find_the_only_column_that_fits() {
    let load = |key: &str, value: &str| {
        let layout = FileLayout {
            format: Some(FileFormat::Csv),
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
            ..FileLayout::default()
        };
        let (mut cluster, result) =
            loaded_with(&layout, "id,ID, Größe ,Name\na,b,c,d\n".as_bytes());
        result.map_err(|error| error.to_string())?;
        Ok::<_, String>(String::from_utf8(dumped(&mut cluster, None).0).unwrap())
    };
    assert_eq!(load("name", "GRÖßE").unwrap(), "d\tc\n");
    assert_eq!(load("ID", " NAME ").unwrap(), "b\td\n");
    let error = load("Id", "name").unwrap_err();
    assert!(error.contains("several columns fit 'Id' ('id' and 'ID')"), "{error}");
}

#[test]
fn space_after_every_delimiter_is_no_data() {
    let late = format!("k, v\n{}b,2\n", "a, 1\n".repeat(20));
    for (file, expected) in [
        ("k, v\na, 1\nb,  2 \n", "a\t1\nb\t 2 \n"),
        ("\r\nk; v\r\n;;\r\na; 1, 5\r\nb;\r\n", "a\t1, 5\nb\t\n"),
        ("sep=|\nk| v\na| 1\n", "a\t1\n"),
        ("k, v\na, \"1,2, 3\"\nb, 2\n", "a\t1,2, 3\nb\t2\n"),
        ("k, v\na, \"1\n,2\"\nb, 2\n", "\t\"a\"\t\"1\\n,2\"\nb\t2\n"),
        ("k, v, w\na, 1, 2\n", "a\t{\"k\":\"a\",\"v\":\"1\",\"w\":\"2\"}\n"),
        (&late, "a\t1\nb\t2\n"),
        // One delimiter without a space makes all spaces data.
        ("k,v\na, 1\n", "a\t 1\n"),
        ("k, v\na, 1\nb,2\n", "a\t 1\nb\t2\n"),
    ] {
        assert_eq!(contents(Some(FileFormat::Csv), file.as_bytes()), expected, "{file}");
    }

    let report = loaded_as(Some(FileFormat::Csv), b"k, v\na, 1\n").1.unwrap();
    assert_eq!(report.notes[0], "dropped the space after each ','");
    let error = loaded_as(Some(FileFormat::Csv), b"sep=,\nk, v\na, 1\nb\n").1.unwrap_err();
    assert!(error.to_string().contains("line 4 has 1 column"), "{error}");
}

#[test]
fn spaces_are_data_in_tsv_and_without_a_header() {
    assert_eq!(contents(Some(FileFormat::Tsv), b"k\t v\na\t 1\n"), "a\t 1\n");
    let layout =
        FileLayout { format: Some(FileFormat::Csv), no_header: true, ..Default::default() };
    assert_eq!(dumped(&mut loaded_with(&layout, b"a, 1\n").0, None).0, b"a\t 1\n");
}

/// These are `a<TAB>1` and a line end, as `gzip -n` and `zstd --no-check` write them.
#[test]
fn compressed_file_is_named_with_its_pipe() {
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x4b\xe4\x34\xe4\x02\0\x59\x9a\x87\x8b\x04\0\0\0";
    let zstd = b"\x28\xb5\x2f\xfd\0\x58\x21\0\0a\t1\n";
    for (file, program) in [(&gzip[..], "gzip"), (&zstd[..], "zstd")] {
        for format in FileFormat::ALL.map(Some).into_iter().chain([None]) {
            let error = loaded_as(format, file).1.unwrap_err().to_string();
            assert!(error.contains(&format!("is compressed with {program}, so")), "{error}");
            assert!(error.contains(&format!("`{program} -dc FILE | kvsim load -`")), "{error}");
        }
    }
}
