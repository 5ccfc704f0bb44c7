//! Keeps a spreadsheet from running the cells of a CSV or TSV file as formulas.
//!
//! Such a cell gains a leading apostrophe. So does a cell in which only apostrophes come before the
//! formula, which lets [`unguarded`] undo exactly what [`guarded`] has done.

/// Returns `cell` with an apostrophe in front, if it needs one.
pub(super) fn guarded(cell: &str) -> Option<String> {
    needs_guard(cell).then(|| format!("'{cell}"))
}

/// Returns a name or a sentence as a cell that a spreadsheet keeps as text, even if it is `007`.
pub(super) fn as_text(cell: &str) -> String {
    if needs_guard(cell) || is_number(cell) { format!("'{cell}") } else { cell.to_owned() }
}

/// Returns `cell` without its first apostrophe, if [`guarded`] would have added that.
pub(super) fn unguarded(cell: &str) -> Option<&str> {
    cell.strip_prefix('\'').filter(|rest| needs_guard(rest))
}

fn needs_guard(cell: &str) -> bool {
    cell.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r']) && !is_number(cell)
}

fn is_number(cell: &str) -> bool {
    // Rust also parses `-inf` and `+nan`, which a spreadsheet takes for formulas.
    cell.bytes().any(|byte| byte.is_ascii_digit()) && cell.parse::<f64>().is_ok()
}
