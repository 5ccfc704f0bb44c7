//! JSON Lines: one object per line. Strings are stored unquoted, and other values verbatim.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::input::{FileProblem, Input, Pair, ParsedPair, Row, Rows, bad_line};
use crate::command::escape;
use crate::command::grammar::FileLayout;

pub const ARRAY_REMEDY: &str = "convert a JSON array to JSON Lines with `jq -c '.[]'`";

pub struct JsonReader {
    pub input: Input,
    key_field: String,
    /// `None` if the value is the whole line.
    value_field: Option<String>,
}

/// The top-level fields of a line, still unparsed.
type Object<'a> = BTreeMap<String, &'a RawValue>;

/// The text of a field, unless it is missing.
pub type Field<'a> = Option<Cow<'a, str>>;

impl JsonReader {
    pub fn new(input: Input, layout: &FileLayout) -> JsonReader {
        let key_field = layout.key.clone().unwrap_or_else(|| "key".to_owned());
        let value_field = match &layout.value {
            Some(field) => Some(field.clone()),
            // With only `--key`, the whole line is the value.
            None if layout.key.is_some() => None,
            None => Some("value".to_owned()),
        };
        JsonReader { input, key_field, value_field }
    }

    /// Returns the fields of the current line that have these `names` and are not null, and whether
    /// it has others.
    pub fn fields<const N: usize>(
        &self,
        names: [Option<&str>; N],
    ) -> Result<([Field<'_>; N], bool), FileProblem> {
        let (_, object) = self.object()?;
        let mut texts = [const { None }; N];
        for (text, name) in texts.iter_mut().zip(names) {
            let value = name.and_then(|name| object.get(name)).filter(|it| it.get() != "null");
            *text = value.map(|value| self.unquoted(value)).transpose()?;
        }
        Ok((texts, object.keys().any(|name| !names.contains(&Some(name)))))
    }

    /// Returns the current line, and its fields.
    fn object(&self) -> Result<(&str, Object<'_>), FileProblem> {
        let line = self.input.text()?.trim_ascii();
        Ok((line, serde_json::from_str(line).map_err(|_| self.invalid_json())?))
    }

    fn parse(&self) -> Result<ParsedPair<'_>, FileProblem> {
        let (line, object) = self.object()?;
        let key = self.text_of(&object, &self.key_field)?;
        let value = match &self.value_field {
            Some(name) => self.text_of(&object, name)?,
            None => line.as_bytes().into(),
        };
        Ok(Pair { line: self.input.line_number, key, value, ttl: None })
    }

    fn text_of<'a>(&self, object: &Object<'a>, name: &str) -> Result<Cow<'a, [u8]>, FileProblem> {
        let number = self.input.line_number;
        let Some(&value) = object.get(name) else {
            return Err(FileProblem {
                problem: format!("line {number} has no {}", field(name)),
                remedy: "choose top-level fields with `--key` and `--value`",
            });
        };

        // All such records would share one key.
        if value.get() == "null" && name == self.key_field {
            return Err(bad_line(number, "has null as its key"));
        }
        Ok(match self.unquoted(value)? {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        })
    }

    /// Returns a string without its quotes, and any other value as it is written.
    fn unquoted<'a>(&self, value: &'a RawValue) -> Result<Cow<'a, str>, FileProblem> {
        match value.get() {
            json if !json.starts_with('"') => Ok(json.into()),
            json if !json.contains('\\') => Ok(json.trim_matches('"').into()),
            json => serde_json::from_str(json).map(Cow::Owned).map_err(|_| self.invalid_json()),
        }
    }

    fn invalid_json(&self) -> FileProblem {
        let number = self.input.line_number;
        if self.input.line.trim_ascii_start().starts_with(b"[") {
            let problem = format!("line {number} begins a JSON array, and not an object");
            return FileProblem { problem, remedy: ARRAY_REMEDY };
        }
        FileProblem {
            problem: format!("line {number} is not a valid JSON object"),
            remedy: "fix the line, or rename the file to .tsv if tabs separate its keys and values",
        }
    }
}

impl Rows for JsonReader {
    fn next(&mut self) -> Result<Option<Row<'_>>, FileProblem> {
        if !self.input.advance()? {
            return Ok(None);
        }
        Ok(Some(if self.input.is_blank() { Row::Skipped } else { self.parse().into() }))
    }

    fn input(&self) -> &Input {
        &self.input
    }

    fn notes(&self) -> Vec<String> {
        let keys = field(&self.key_field);
        let values = match &self.value_field {
            Some(name) => field(name),
            None => "the whole line".to_owned(),
        };
        vec![format!("took keys from {keys} and values from {values}")]
    }
}

pub fn format_object(key: &str, value: &str) -> Vec<u8> {
    format!("{}\n", serde_json::json!({ "key": key, "value": value })).into_bytes()
}

fn field(name: &str) -> String {
    format!("field '{}'", escape::abbreviated(name.as_bytes()))
}
