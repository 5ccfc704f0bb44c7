//! The character and the colour that stand for each node in a picture of the ring.

use anstyle::{AnsiColor, Style};

use super::Span;

/// The marks of the nodes in one picture. No two nodes have the same character.
pub(super) struct Legend<'a> {
    /// The names of the nodes, each with its character.
    symbols: Vec<(&'a str, char)>,
}

impl<'a> Legend<'a> {
    /// Gives each node its [`own_symbol`] if that is free, and otherwise a spare letter.
    pub fn new(mut names: Vec<&'a str>) -> Legend<'a> {
        names.sort_by_key(|name| natural_order(name));
        names.dedup();

        // Spare letters are handed out last, so that they take no node's own symbol.
        let mut symbols: Vec<Option<char>> = Vec::new();
        for name in &names {
            let own = own_symbol(name);
            symbols.push(if symbols.contains(&own) { None } else { own });
        }
        let mut spare = SPARE_LETTERS.chars().filter(|letter| !symbols.contains(&Some(*letter)));
        let mut next_spare = || spare.next().expect("a picture has fewer nodes than letters");

        let symbols = symbols.iter().map(|symbol| symbol.unwrap_or_else(&mut next_spare));
        Legend { symbols: names.into_iter().zip(symbols).collect() }
    }

    /// Returns the character of one of the legend's nodes, in its colour.
    pub fn mark(&self, name: &str) -> Span {
        let index = self.symbols.iter().position(|(other, _)| *other == name);
        let index = index.expect("the legend has every node that is drawn");
        (COLOURS[index % COLOURS.len()].on_default(), self.symbols[index].1.to_string())
    }

    pub fn style(&self, name: &str) -> Style {
        self.mark(name).0
    }
}

/// Returns a sort key that puts `node2` before `node10`.
pub(super) fn natural_order(name: &str) -> (&str, usize, &str) {
    (without_number(name), name.len(), name)
}

/// Returns `7` for `node7`, and `B` for `big`. A longer number fits into no character.
fn own_symbol(name: &str) -> Option<char> {
    match name.len() - without_number(name).len() {
        0 => name.to_ascii_uppercase().chars().next(),
        1 => name.chars().last(),
        _ => None,
    }
}

fn without_number(name: &str) -> &str {
    name.trim_end_matches(|c: char| c.is_ascii_digit())
}

/// The letters that do not look like a digit. They suffice for the 32 marks of the circle and the
/// 13 of the longest stretch.
const SPARE_LETTERS: &str = "ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnpqrstuvwxyz";
const COLOURS: [AnsiColor; 5] =
    [AnsiColor::Cyan, AnsiColor::Yellow, AnsiColor::Green, AnsiColor::Magenta, AnsiColor::Blue];
