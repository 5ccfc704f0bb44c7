use super::*;

#[test]
fn non_utf8_bytes_use_base64() {
    let pairs = [
        (&b"\xff"[..], "/w=="),
        (b"\xffo", "/28="),
        (b"\xffoo", "/29v"),
        (b"\xff\xfe\xfd\xfb", "//79+w=="),
    ];
    for (plain, encoded) in pairs {
        assert_eq!(bytes("key", plain), json!({ "key_base64": encoded }));
    }
    assert_eq!(bytes("key", b""), json!({ "key": "" }));
}

#[test]
fn fields_keep_their_order() {
    let last = json!({ "o": merge([]), "l": list(&[1, 2], |n| json!({ "n": n })) });
    let object = merge([
        json!({ "z": 1, "a": "x" }),
        optional("absent", None::<u8>),
        bytes("key", b"\xff"),
        last,
    ]);
    let line = String::from_utf8(line(&object)).unwrap();
    assert_eq!(
        line,
        "{\"z\":1,\"a\":\"x\",\"key_base64\":\"/w==\",\"o\":{},\"l\":[{\"n\":1},{\"n\":2}]}\n"
    );
}

#[test]
fn nan_is_null() {
    assert_eq!(line(&json!({ "cv": f64::NAN })), b"{\"cv\":null}\n");
}
