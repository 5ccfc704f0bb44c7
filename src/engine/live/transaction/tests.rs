use kvsim_core::types::Version;

use super::*;

fn key(bytes: &[u8]) -> Key {
    Key::new(bytes).unwrap()
}

#[test]
fn request_and_response_survive_encoding() {
    let (binary, version) =
        (Value::from(&b"\xff\x00"[..]), Version { time: Time(7), ..Version::ZERO });
    let conditions = [
        Condition::Absent,
        Condition::Present,
        Condition::Value(binary.clone()),
        Condition::Version(version),
    ];
    let transaction = Transaction {
        conditions: (b'a'..).map(|name| key(&[name])).zip(conditions).collect(),
        reads: vec![key(b"\xfe"), key(b"a")],
        writes: [
            (key(b"a"), KeyWrite::put(binary.clone(), Some(Duration::from_micros(5)))),
            (key(b"\xfe"), KeyWrite::DELETE),
        ]
        .into(),
    };
    assert_eq!(decode_request(&encode_request(&transaction).unwrap()).unwrap(), transaction);

    let values = vec![Some((binary, version)), None];
    let response = serde_json::to_vec(&encode_response(&transaction.reads, &values)).unwrap();
    assert_eq!(decode_response(&transaction.reads, &response).unwrap(), values);
}

#[test]
fn response_needs_a_value_per_read() {
    let reads = [Key::new("a").unwrap()];

    let error = decode_response(&reads, br#"{"values": []}"#).unwrap_err();

    assert_eq!(error.to_string(), "invalid field `values`");
}

#[test]
fn request_takes_the_shorter_encoding() {
    for (byte, most) in [(b'a', 3_000), (b'"', 4_000), (b'\n', 4_000), (0, 4_000), (0xff, 4_000)] {
        let write = KeyWrite::put(vec![byte; 2_250].into(), None);
        let transaction =
            Transaction { writes: [(key(&[byte; 750]), write)].into(), ..Transaction::default() };
        let body = encode_request(&transaction).unwrap();
        assert!(body.len() < most + 100, "{} bytes for {byte:#x}", body.len());
        assert_eq!(decode_request(&body).unwrap(), transaction);
    }
}

#[test]
fn malformed_request_names_its_problem() {
    let cases = [
        (r#"{"iff": []}"#, "unknown field `iff`"),
        (r#"{"if": [{"key": "a"}]}"#, "exactly one of"),
        (r#"{"if": [{"key": "a", "value": "1", "exists": true}]}"#, "exactly one of"),
        (
            r#"{"if": [{"key": "a", "exists": true}, {"key": "a", "value": "1"}]}"#,
            "'a' has two conditions",
        ),
        (r#"{"put": [{"key": "a"}]}"#, "has no value"),
        (r#"{"put": [{"key": "a", "value": "1", "exists": false}]}"#, "`put` has an extra field"),
        (r#"{"put": [{"key": "a", "value": "1"}], "del": [{"key": "a"}]}"#, "'a' has two writes"),
        (r#"{"get": [{"key_base64": "?"}]}"#, "bad Base64"),
        (
            r#"{"put": [{"key": "a", "value": "1", "ttl_us": 1, "expires_us": 1}]}"#,
            "both `ttl_us` and `expires_us`",
        ),
        (r#"{"del": [{}]}"#, "has no key"),
    ];

    for (body, problem) in cases {
        let error = decode_request(body.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("KV-E401"), "{body}: {error}");
        assert!(error.contains(problem), "{body}: {error}");
    }
}
