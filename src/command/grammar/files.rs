//! Reads the arguments that describe a file: those of `load`, `dump` and `clients --trace`.

use std::path::{Path, PathBuf};

use kvsim_sim::api::Load;

use super::args::Args;
use super::command::{BulkCommand, Command, Delimiter, FileFormat, FileLayout, TraceFile};
use crate::command::UsageError;

pub(super) fn load(args: &mut Args) -> Result<Command, UsageError> {
    let path = PathBuf::from(args.text()?);
    let layout = FileLayout { value: args.flag_text("--value"), ..layout(args) };
    check_layout(args, &layout, &path)?;
    Ok(Command::Bulk(BulkCommand::Load {
        path,
        layout,
        options: args.request(),
        overwrites: args.has("--overwrite"),
    }))
}

/// Returns the file of `clients --trace`, if that flag is given.
pub(super) fn trace(args: &Args, load: Load) -> Result<Option<Box<TraceFile>>, UsageError> {
    let table_flag = args.first_given(&[
        "--key",
        "--time",
        "--op",
        "--size",
        "--as",
        "--delimiter",
        "--no-header",
    ]);
    let Some(path) = args.flag("--trace", |text| Some(PathBuf::from(text))) else {
        return match table_flag {
            Some("--key") => {
                Err(args.bad_flag("--key", "needs `--trace` (or do you mean `--keys`?)"))
            }
            Some(flag) => Err(args.bad_flag(flag, "needs `--trace`")),
            None => Ok(None),
        };
    };
    if let Some(flag) = args.first_given(&["--mix", "--zipf", "--keys", "--workload"]) {
        return Err(args.bad_flag(flag, "cannot be used with `--trace`"));
    }
    if args.has("--value-size") && args.has("--size") {
        return Err(args.bad_flag("--value-size", "cannot be used with `--size`"));
    }
    if args.has("--value-size") && !args.has("--op") {
        return Err(args.bad_flag("--value-size", "needs `--op`, or the trace writes nothing"));
    }
    let rate = match load {
        Load::Rate(rate) => args.has("--rate").then_some(rate),
        Load::Clients(_) if args.has("--time") => {
            let problem = "cannot be used with a number of clients, which wait for responses";
            return Err(args.bad_flag("--time", problem));
        }
        Load::Clients(_) => None,
    };

    let table = match table_flag {
        None => None,
        Some("--key") => {
            let mut layout = layout(args);
            // To `load` this extension means kvsim's native format, which has no columns.
            if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("tsv")) {
                layout.format.get_or_insert(FileFormat::Tsv);
            }
            check_layout(args, &layout, &path)?;
            Some(layout)
        }
        Some(flag) => {
            return Err(args.bad_flag(flag, "needs `--key`, which names the column of the keys"));
        }
    };
    let [time, op, size] = ["--time", "--op", "--size"].map(|flag| args.flag_text(flag));
    Ok(Some(Box::new(TraceFile { path, table, time, op, size, rate })))
}

fn layout(args: &Args) -> FileLayout {
    FileLayout {
        format: named_format(args),
        delimiter: args.flag("--delimiter", Delimiter::from_name),
        key: args.flag_text("--key"),
        value: None,
        no_header: args.has("--no-header"),
    }
}

/// Rejects the flags that the format of the file would ignore.
fn check_layout(args: &Args, layout: &FileLayout, path: &Path) -> Result<(), UsageError> {
    // `None` is kvsim's native format.
    let format = layout.format.or(FileFormat::from_path(path));
    if layout.delimiter.is_some() && format != Some(FileFormat::Csv) {
        return Err(args.bad_flag("--delimiter", "needs `--as csv`"));
    }
    let unsupported_flags: &[_] = match format {
        None => &["--key", "--value", "--no-header"],
        Some(FileFormat::JsonLines) => &["--no-header"],
        Some(FileFormat::Csv | FileFormat::Tsv) => &[],
    };
    match args.first_given(unsupported_flags) {
        Some(flag) => Err(args.bad_flag(flag, "needs a format with columns, such as `--as tsv`")),
        None => Ok(()),
    }
}

pub(super) fn dump(args: &mut Args) -> Result<Command, UsageError> {
    let path = PathBuf::from(args.text()?);
    let format = named_format(args).or(FileFormat::from_path(&path));
    Ok(Command::Bulk(BulkCommand::Dump { path, format, options: args.request() }))
}

fn named_format(args: &Args) -> Option<FileFormat> {
    args.flag("--as", FileFormat::from_name)
}
