//! Builds `load` and `dump` from their arguments.

use std::path::PathBuf;

use super::args::Args;
use super::command::{BulkCommand, Command, Delimiter, FileFormat, FileLayout};
use crate::command::UsageError;

pub(super) fn load(args: &mut Args) -> Result<Command, UsageError> {
    let path = PathBuf::from(args.text()?);
    let layout = FileLayout {
        format: named_format(args),
        delimiter: args.flag("--delimiter", Delimiter::from_name),
        key: args.flag_text("--key"),
        value: args.flag_text("--value"),
        no_header: args.has("--no-header"),
    };

    // Reject the flags that this format would ignore. `None` is kvsim's native format.
    let format = layout.format.or(FileFormat::from_path(&path));
    if layout.delimiter.is_some() && format != Some(FileFormat::Csv) {
        return Err(args.bad_flag("--delimiter", "needs `--as csv`"));
    }
    let unsupported_flags: &[_] = match format {
        None => &["--key", "--value", "--no-header"],
        Some(FileFormat::JsonLines) => &["--no-header"],
        Some(FileFormat::Csv | FileFormat::Tsv) => &[],
    };
    if let Some(flag) = args.first_given(unsupported_flags) {
        return Err(args.bad_flag(flag, "needs a format with columns, such as `--as tsv`"));
    }

    Ok(Command::Bulk(BulkCommand::Load {
        path,
        layout,
        options: args.request(),
        overwrites: args.has("--overwrite"),
    }))
}

pub(super) fn dump(args: &mut Args) -> Result<Command, UsageError> {
    let path = PathBuf::from(args.text()?);
    let format = named_format(args).or(FileFormat::from_path(&path));
    Ok(Command::Bulk(BulkCommand::Dump { path, format, options: args.request() }))
}

fn named_format(args: &Args) -> Option<FileFormat> {
    args.flag("--as", FileFormat::from_name)
}
