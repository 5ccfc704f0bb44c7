use std::fs;

use ts_rs::{Config, TS};

use super::*;

/// A derive would require `T: TS`, but every `T` is serialized as a string.
impl<T> TS for AsText<T> {
    type WithoutGenerics = Self;
    type OptionInnerType = Self;

    fn name(config: &Config) -> String {
        String::name(config)
    }

    fn inline(config: &Config) -> String {
        String::inline(config)
    }
}

#[test]
fn page_types_are_up_to_date() {
    // JSON.parse returns no bigint.
    let config = Config::new().with_large_int("number");
    let declarations = [
        RecordedEvent::decl,
        KeyReplicas::decl,
        LogLoss::decl,
        LogRecord::decl,
        MarkKind::decl,
        OperationStart::decl,
        PlotImage::decl,
        QuizQuestion::decl,
        RingMember::decl,
        Sides::decl,
    ];
    let mut types = "// Generated from src/sim/api/recording.rs by `KVSIM_BLESS=1 cargo test page_types`.\n".to_owned();
    for declare in declarations {
        types += &format!("\nexport {}\n", tidied(&declare(&config)));
    }

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../page/web/src/events.ts");
    if std::env::var_os("KVSIM_BLESS").is_some() {
        fs::write(path, &types).unwrap();
    }
    let committed = fs::read_to_string(path).unwrap().replace("\r\n", "\n");
    assert_eq!(committed, types, "KVSIM_BLESS=1 regenerates {path}");
}

/// Puts each variant on its own line. Drops the doc comments, so that editing one does not make the file stale.
fn tidied(declaration: &str) -> String {
    let code: String = declaration.lines().filter(|line| !line.starts_with("/**") && !line.starts_with(" *")).collect();
    code.replace(", }", " }").replace(" | {", "\n  | {")
}
