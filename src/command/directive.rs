//! Recognises the *directives* of scripts and lessons: comments that begin with a mark, such as
//! `# with:` or `#:`.

/// Returns the text after `mark`, if `line` is that directive. The letter case of its name and the
/// spaces around the name do not matter, so `#With:` is `# with:`.
pub(crate) fn text_after<'a>(mark: &str, line: &'a str) -> Option<&'a str> {
    let line = line.trim();
    let Some(name) = mark.strip_prefix("# ").and_then(|rest| rest.strip_suffix(':')) else {
        return line.strip_prefix(mark).map(str::trim_start);
    };
    let (word, text) = line.strip_prefix('#')?.split_once(':')?;
    word.trim().eq_ignore_ascii_case(name).then_some(text.trim_start())
}

/// Counts the lines of `script` that are the directive `mark`.
pub(crate) fn count(mark: &str, script: &str) -> usize {
    script.lines().filter_map(|line| text_after(mark, line)).count()
}
