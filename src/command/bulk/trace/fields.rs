//! Picks the key, the time, the operation and the size from the rows of a trace in any format.

use kvsim_core::types::Key;

use super::times;
use crate::command::bulk::input::{FileProblem, Input, Row, Rows};
use crate::command::bulk::json_lines::{Field, JsonReader};
use crate::command::bulk::lines;
use crate::command::bulk::table::TableReader;
use crate::command::grammar::{FileFormat, FileLayout, TraceFile};

/// The other columns of a row may be as large as a value of this size.
const MAX_OTHER_BYTES: usize = 1 << 20;
const FLAGS: [&str; 4] = ["--key", "--time", "--op", "--size"];
const AWK: &str =
    "if spaces separate the fields, pick them with `awk`, as in `kvsim guide planning`";

/// The rows of a file.
pub(super) struct Source<'a> {
    format: Format,
    /// The column that each of the [`FLAGS`] names.
    names: [Option<&'a str>; 4],
    has_other_columns: bool,
}

enum Format {
    /// One key on each line.
    Keys {
        input: Input,
        /// True while each line has looked like several fields.
        has_fields: bool,
    },
    /// The indexes of the columns are known once the first row is read.
    Table(Box<TableReader>, Option<[Option<usize>; 4]>),
    JsonLines(JsonReader),
}

/// One row.
pub(super) struct Fields<'a> {
    pub line: u64,
    /// The text for each of the [`FLAGS`]. A JSON object may lack some.
    texts: [Field<'a>; 4],
}

impl<'a> Source<'a> {
    pub fn open(file: &'a TraceFile) -> Result<Source<'a>, FileProblem> {
        // JSON escapes a byte as up to six, and the native format as at most four.
        let input = Input::open(&file.path, 2 * lines::max_line(MAX_OTHER_BYTES))?;
        let format = match &file.table {
            None => Format::Keys { input, has_fields: true },
            Some(table) => {
                // The key doubles as the value, so that the other columns do not matter.
                let layout = FileLayout { value: table.key.clone(), ..table.clone() };
                match layout.format.or(FileFormat::from_path(&file.path)) {
                    Some(FileFormat::JsonLines) => Format::JsonLines(JsonReader::new(input, table)),
                    Some(FileFormat::Csv) => {
                        Format::Table(Box::new(TableReader::csv(input, &layout)?), None)
                    }
                    _ => Format::Table(Box::new(TableReader::tsv(input, &layout)), None),
                }
            }
        };
        let key = file.table.as_ref().and_then(|table| table.key.as_deref());
        let time = file.time.as_deref().map(times::column_name);
        let names = [key, time, file.op.as_deref(), file.size.as_deref()];
        Ok(Source { format, names, has_other_columns: false })
    }

    /// Returns `None` at the end, and `Some(None)` for an empty row or the header.
    pub fn next(&mut self) -> Result<Option<Option<Fields<'_>>>, FileProblem> {
        let Source { format, names, has_other_columns } = self;
        match format {
            Format::Keys { input, has_fields } => {
                if !input.advance()? {
                    return Ok(None);
                }
                if input.is_blank() {
                    return Ok(Some(None));
                }
                key_on_line(input, has_fields).map(|fields| Some(Some(fields)))
            }
            Format::Table(reader, indexes) => {
                let line = match reader.next() {
                    Ok(None) => return Ok(None),
                    Ok(Some(Row::Skipped)) => return Ok(Some(None)),
                    Ok(Some(Row::Pair(pair))) => Ok(pair.line),
                    Ok(Some(Row::Bad(problem))) | Err(problem) => Err(problem),
                };
                if indexes.is_none() {
                    let found = line.clone().and_then(|_| find_columns(reader, names));
                    let found = found.map_err(|problem| with_awk(problem, reader.input()))?;
                    let is_other = |column| !found.contains(&Some(column));
                    *has_other_columns = (0..reader.column_count()).any(is_other);
                    *indexes = Some(found);
                }
                let text = |index: Option<usize>| match reader.cell(index?) {
                    (text, true) => Some(text.into()),
                    (text, false) => Some(bare(text).into()),
                };
                Ok(Some(Some(Fields { line: line?, texts: indexes.unwrap_or_default().map(text) })))
            }
            Format::JsonLines(reader) => {
                if !reader.input.advance()? {
                    return Ok(None);
                }
                if reader.input.is_blank() {
                    return Ok(Some(None));
                }
                let (texts, has_others) = reader.fields(*names)?;
                *has_other_columns |= has_others;
                Ok(Some(Some(Fields { line: reader.input.line_number, texts })))
            }
        }
    }

    pub fn input(&self) -> &Input {
        match &self.format {
            Format::Keys { input, .. } => input,
            Format::Table(reader, _) => reader.input(),
            Format::JsonLines(reader) => &reader.input,
        }
    }

    /// Returns true if a table has columns that no flag names.
    pub fn has_other_columns(&self) -> bool {
        self.has_other_columns
    }

    /// Returns true if what was taken as a list of keys looks like a log with spaces.
    pub fn has_fields_in_keys(&self) -> bool {
        matches!(self.format, Format::Keys { has_fields: true, .. })
    }
}

impl Fields<'_> {
    pub fn key(&self) -> Result<&[u8], FileProblem> {
        let key = self.required(0)?;
        if (1..=Key::MAX_LEN).contains(&key.len()) {
            return Ok(key.as_bytes());
        }
        let (line, length, most) = (self.line, key.len(), Key::MAX_LEN);
        Err(FileProblem {
            problem: format!("line {line} has a key of {length} bytes, not of 1 to {most}"),
            remedy: if has_spaced_fields(key) { AWK } else { "fix or delete the line" },
        })
    }

    pub fn time(&self) -> Result<&str, FileProblem> {
        self.required(1).map(str::trim)
    }

    pub fn op(&self) -> Result<&str, FileProblem> {
        self.required(2).map(str::trim)
    }

    pub fn size(&self) -> &str {
        self.texts[3].as_deref().unwrap_or_default().trim()
    }

    fn required(&self, index: usize) -> Result<&str, FileProblem> {
        self.texts[index].as_deref().ok_or_else(|| FileProblem {
            problem: format!("line {} has nothing in the field of `{}`", self.line, FLAGS[index]),
            remedy: "name a top-level field that each line has",
        })
    }
}

fn key_on_line<'a>(input: &'a Input, has_fields: &mut bool) -> Result<Fields<'a>, FileProblem> {
    // A key in another encoding would silently match none of the cluster's.
    let key = bare(input.text()?);
    let line = input.line_number;
    if key.contains('\t') {
        let remedy = "if the file is a table, name the column of its keys with `--key`";
        return Err(FileProblem { problem: format!("line {line} has a tab"), remedy });
    }
    *has_fields = *has_fields && has_spaced_fields(key);
    Ok(Fields { line, texts: [Some(key.into()), None, None, None] })
}

fn find_columns(
    reader: &TableReader,
    names: &[Option<&str>; 4],
) -> Result<[Option<usize>; 4], FileProblem> {
    let mut indexes = [None; 4];
    for (index, name) in indexes.iter_mut().zip(names) {
        *index = name.map(|name| reader.find_column(name)).transpose()?;
    }
    Ok(indexes)
}

/// Returns a text without the spaces and the quotes around it.
fn bare(text: &str) -> &str {
    let text = text.trim_ascii();
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
}

/// Changes the remedy for a first row that spaces seem to separate.
fn with_awk(problem: FileProblem, input: &Input) -> FileProblem {
    let is_spaced = input.text().is_ok_and(|line| !line.contains('\t') && has_spaced_fields(line));
    if is_spaced { FileProblem { remedy: AWK, ..problem } } else { problem }
}

/// A web server's log has a few commas too, and a table a few spaces.
fn has_spaced_fields(line: &str) -> bool {
    line.trim().matches(' ').count() > 2 * line.matches([',', ';', '|']).count()
}
