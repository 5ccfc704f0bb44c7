//! Quotes the parts of a command that a hint offers for the shell, so that it can be pasted.

use kvsim_core::types::escape;

/// Returns `text` as one word. Characters that a terminal would obey are escaped.
pub(crate) fn shell_word(text: &str) -> String {
    let printable = escape::printable(text.as_bytes());
    shlex::try_quote(&printable).expect("a NUL has been escaped").into_owned()
}
