//! Picks the key and the value from the rows of a table, by its header and the flags of `load`.

use std::collections::BTreeSet;

use csv::StringRecord;
use kvsim_core::types::prose::first_names;

use super::input::{FileProblem, Pair, ParsedPair, bad_line};
use crate::command::grammar::FileLayout;
use crate::command::numbers::plural;
use crate::command::{escape, formula};

/// The columns of a file, and the indexes of those with the key and the value.
pub struct Columns {
    /// Without a header, these are numbers from 1.
    names: Vec<String>,
    /// The number of cells in the first row. Those beyond `names` are empty, because some programs
    /// end each row with a delimiter.
    width: usize,
    header_line: Option<u64>,
    key: usize,
    /// `None` if the value is the whole row, as a JSON object.
    value: Option<usize>,
}

impl Columns {
    /// Finds the columns that `layout` asks for in the `first` row, which begins on `line`.
    pub fn choose(line: u64, first: &[&str], layout: &FileLayout) -> Result<Columns, FileProblem> {
        // `dump - > keys.csv` writes such a file too, and its first line is a key, not a header.
        if layout.format.is_none() && first.iter().any(|cell| cell.contains('\t')) {
            let remedy =
                "add `--as tsv` or `--as csv`, or rename the file to .tsv if kvsim wrote it";
            return Err(FileProblem { problem: format!("line {line} has tabs"), remedy });
        }
        if first.len() < 2 && layout.value.is_none() {
            let remedy = "delete it if it is a title above the header; otherwise check the \
                          delimiter, or add `--value 1` for a list of keys";
            let problem = format!("line {line} has only one column");
            return Err(FileProblem { problem, remedy });
        }
        if layout.no_header {
            let numbers = (1..=first.len()).map(|number| number.to_string()).collect();
            return Columns::from_names(numbers, None, layout);
        }

        // A spreadsheet pads a title with empty cells. The real header would be loaded as a row.
        let names = first.iter().map(|name| name.to_string()).collect();
        let columns = Columns::from_names(names, Some(line), layout);
        let is_title = first.len() > 1 && first[1..].iter().all(|cell| cell.trim().is_empty());
        if is_title && (layout.value.is_none() || columns.is_err()) {
            let problem = format!("line {line} looks like a title, and not like a header");
            let remedy = "delete the lines above the header, or give each column a name";
            return Err(FileProblem { problem, remedy });
        }
        columns
    }

    fn from_names(
        mut names: Vec<String>,
        header_line: Option<u64>,
        layout: &FileLayout,
    ) -> Result<Columns, FileProblem> {
        let width = names.len();
        let find = |flag: &Option<String>| flag.as_ref().map(|it| find_column(&names, it));
        let given_key = find(&layout.key).transpose()?;
        let given_value = find(&layout.value).transpose()?;
        // With `--value`, the other columns do not matter, whatever they hold.
        if given_value.is_none() {
            let needed = given_key.unwrap_or(0).max(1) + 1;
            while names.len() > needed && names.pop_if(|name| name.trim().is_empty()).is_some() {}
        }

        let named = |wanted| names.iter().position(|name| name.trim().eq_ignore_ascii_case(wanted));
        let key = given_key.or(named("key")).unwrap_or(match named("value") {
            Some(0) if names.len() == 2 && given_value.is_none() => 1,
            _ => 0,
        });
        let value = given_value.or(match names.len() {
            // Of two columns, the one that is not the key holds the value.
            2 => Some(1 - key),
            _ if named("key") == Some(key) => named("value"),
            _ => None,
        });

        // A JSON object of the whole row would lose one of two columns with the same name.
        if let Some(line) = header_line
            && value.is_none()
            && names.iter().collect::<BTreeSet<_>>().len() < names.len()
        {
            let problem = format!("the header on line {line} has two columns with the same name");
            let remedy = "rename one of them, or add `--value COLUMN` or `--no-header`";
            return Err(FileProblem { problem, remedy });
        }
        Ok(Columns { names, width, header_line, key, value })
    }

    /// Fails if the `row` after the header names a key and a value, and the header does not.
    pub fn check_no_title(&self, line: u64, row: &[&str]) -> Result<(), FileProblem> {
        let header: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let is_header = |cells: &[&str]| {
            let has = |name| cells.iter().any(|cell| cell.trim().eq_ignore_ascii_case(name));
            has("key") && has("value")
        };
        match self.header_line {
            Some(first) if is_header(row) && !is_header(&header) => Err(FileProblem {
                problem: format!("line {first} looks like a title, and line {line} like a header"),
                remedy: "delete the lines above the header, or name the columns `key` and `value`",
            }),
            _ => Ok(()),
        }
    }

    /// Returns the key and the value of the row that begins on `line`.
    pub fn pair<'a>(
        &self,
        line: u64,
        row: &'a StringRecord,
    ) -> Result<ParsedPair<'a>, FileProblem> {
        if !(self.names.len()..=self.width).contains(&row.len()) {
            let columns = plural(row.len(), "column");
            let mut problem = bad_line(line, &format!("has {columns} instead of {}", self.width));
            if self.header_line.is_some() && row.len() > self.width {
                problem.remedy = "fix the line, or delete a title above the header";
            }
            return Err(problem);
        }
        if row.iter().skip(self.names.len()).any(|cell| !cell.trim().is_empty()) {
            let problem = format!("line {line} has text in a column without a name");
            return Err(FileProblem { problem, remedy: "name that column in the header" });
        }

        let value = match self.value {
            Some(index) => text_of(&row[index]).as_bytes().into(),
            None => {
                let fields = self.names.iter().zip(row.iter().map(text_of));
                serde_json::Value::from_iter(fields).to_string().into_bytes().into()
            }
        };
        Ok(Pair { line, key: text_of(&row[self.key]).as_bytes().into(), value, ttl: None })
    }

    pub fn count(&self) -> usize {
        self.names.len()
    }

    pub fn find(&self, name: &str) -> Result<usize, FileProblem> {
        find_column(&self.names, name)
    }

    /// Says where the keys and the values came from.
    pub fn notes(&self) -> Vec<String> {
        let keys = self.describe(self.key);
        let values = match self.value {
            Some(index) => self.describe(index),
            None => "the whole row, as JSON".to_owned(),
        };
        let mut notes = vec![format!("took keys from {keys} and values from {values}")];
        if let Some(line) = self.header_line {
            notes.push(format!("skipped the header on line {line} (`--no-header` loads it too)"));
        }
        notes
    }

    /// Returns a phrase such as `column 'price'`, or `column 2` if there is no header.
    fn describe(&self, index: usize) -> String {
        match self.header_line {
            Some(_) => format!("column '{}'", escape::abbreviated(self.names[index].as_bytes())),
            None => format!("column {}", index + 1),
        }
    }
}

/// Returns a `cell` without the apostrophe that guards a formula.
pub fn text_of(cell: &str) -> &str {
    formula::unguarded(cell).unwrap_or(cell)
}

/// Returns the index of the column with the `wanted` name, or else with that number, or else of
/// the only one whose name differs just in letter case and surrounding spaces.
fn find_column(names: &[String], wanted: &str) -> Result<usize, FileProblem> {
    if let Some(index) = names.iter().position(|name| name == wanted) {
        return Ok(index);
    }
    if let Ok(number) = wanted.parse::<usize>()
        && (1..=names.len()).contains(&number)
    {
        return Ok(number - 1);
    }

    let folded = |name: &str| name.trim().to_lowercase();
    let similar: Vec<usize> =
        (0..names.len()).filter(|index| folded(&names[*index]) == folded(wanted)).collect();
    let wanted = escape::abbreviated(wanted.as_bytes());
    match similar[..] {
        [index] => Ok(index),
        [] => Err(FileProblem {
            problem: format!("there is no column '{wanted}' (the file has {})", listed(names)),
            remedy: "give the name or the number of a column (the first is 1)",
        }),
        _ => {
            let names: Vec<String> = similar.iter().map(|index| names[*index].clone()).collect();
            Err(FileProblem {
                problem: format!("several columns fit '{wanted}' ({})", listed(&names)),
                remedy: "give the exact name or the number of a column (the first is 1)",
            })
        }
    }
}

fn listed(names: &[String]) -> String {
    // The quotes show commas and leading spaces that belong to a name.
    let quote = |name: &String| format!("'{}'", escape::abbreviated(name.as_bytes()));
    let names: Vec<String> = names.iter().map(quote).collect();
    first_names(&names, NAMED_COLUMNS)
}

/// The most columns that a message names.
const NAMED_COLUMNS: usize = 8;
