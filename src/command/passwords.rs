//! Keeps the password of a URL out of errors, which quote a misplaced argument and end up in logs.

/// Returns `message` without the login and the query of each URL in it.
pub(crate) fn hidden(message: &str) -> String {
    let mut result = String::new();
    let mut rest = message;
    while let Some((before, after)) = rest.split_once("://") {
        // A password may hold any character, so the login ends at the last `@` of the line. A URL
        // that was abbreviated may have lost its `@`.
        let url = &after[..after.floor_char_boundary(MAX_URL_BYTES)];
        let line = url.lines().next().unwrap_or_default();
        let word = line.split([' ', '`']).next().unwrap_or_default();
        let login = line.split('`').next().unwrap_or_default().rfind('@');
        let cut_off = word.find('…').filter(|_| word.contains(':'));
        result += before;
        result += "://";
        rest = after;
        if let Some(end) = login.or(cut_off) {
            result += "***";
            rest = &after[end..];
        }

        let url = &rest[..rest.floor_char_boundary(MAX_URL_BYTES)];
        let end = url.find([' ', '\'', '`', '\n']).unwrap_or(url.len());
        if let Some((address, _)) = rest[..end].split_once('?') {
            result += address;
            result += "?***";
            rest = &rest[end..];
        }
    }
    result + rest
}

/// Bounds each search, or a line with many URLs would take quadratic time.
const MAX_URL_BYTES: usize = 2_048;
