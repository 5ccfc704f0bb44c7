//! Runs other programs.

use std::process::Command;

use anyhow::{Context, Result, ensure};

pub fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| not_started(command))?;
    ensure!(
        output.status.success(),
        "{command:?} has failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

pub fn not_started(command: &Command) -> String {
    format!("cannot start {}; is it installed?", command.get_program().display())
}
