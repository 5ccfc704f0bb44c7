//! Generates the page's TypeScript types.
//!
//! Only tests derive `TS`, which keeps ts-rs out of a plain build. A crate therefore cannot see
//! another crate's derives, so `kvsim-sim` and `kvsim` both include this module, and each generates
//! its own file.

use std::collections::BTreeMap;
use std::fs;

use ts_rs::{Config, TS, TypeVisitor};

/// Asserts that the file at `path` declares the types in the tuple `Roots`, and every type that
/// they contain.
pub fn assert_up_to_date<Roots: TS + 'static>(path: &str, imports: &str) {
    let mut declarations = Declarations::default();
    Roots::visit_generics(&mut declarations);

    let mut types = format!(
        "// Generated from the Rust types by `KVSIM_BLESS=1 cargo test page_types`.\n{imports}"
    );
    for declaration in declarations.by_name.values() {
        types += &format!("\nexport {}\n", tidied(declaration));
    }

    if std::env::var_os("KVSIM_BLESS").is_some() {
        fs::write(path, &types).unwrap();
    }
    let committed = fs::read_to_string(path).unwrap().replace("\r\n", "\n");
    similar_asserts::assert_eq!(
        stored: committed,
        generated: types,
        "KVSIM_BLESS=1 regenerates {path}"
    );
}

#[derive(Default)]
struct Declarations {
    by_name: BTreeMap<String, String>,
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // JSON.parse returns no bigint.
        let config = Config::new().with_large_int("number");
        let is_derived = T::output_path().is_some();
        if is_derived {
            self.by_name.insert(T::ident(&config), T::decl(&config));
            T::visit_dependencies(self);
        }
    }
}

/// Puts each variant on its own line. Drops the doc comments, so that editing one does not make the
/// file stale.
fn tidied(declaration: &str) -> String {
    let code: String = declaration
        .lines()
        .filter(|line| !line.starts_with("/**") && !line.starts_with(" *"))
        .collect();
    code.replace(", }", " }").replace(" | {", "\n  | {")
}
