//! `kvsim sweep`: runs a script for each combination of values and each seed.
//!
//! A varied name is a setting, a placeholder such as `{rate}` in the script, or both. Every version
//! of the script is parsed before the first run, so that most mistakes cost no time.

use std::io::Write;

use kvsim_core::types::Diagnostic;
use kvsim_sim::cluster::ClusterConfig;

use super::driver::Driver;
use super::lines::{Script, ScriptLine, unreadable};
use super::standalone::status_after;
use super::{Printer, Repl, ReplError, SessionOptions, SessionStatus, editor, script, signal};
use crate::command::grammar::{ConsoleCommand, JournalCommand, SimulatorCommand};
use crate::command::settings::{self, Overrides, SETTINGS};
use crate::command::sweep::{
    Sweep, SweepReport, Varied, invalid, invalid_value, is_failed_request,
};
use crate::command::{
    Command, CommandError, CommandResult, FileAccess, ParsedCommand, Response, UsageError, escape,
    latency, render, suggest,
};
use crate::session::CtrlC;
use crate::session::input::parse_line;
use crate::session::save::SaveTarget;
use crate::session::simulation::{Simulation, SimulationOptions};
use crate::session::sweep::{self, MeasureFn};

/// Runs `kvsim sweep` on the script of `options`, and prints the result, as CSV if `is_csv`. A
/// saved result names the `command`. `header` has the settings of the script's `# with:` line.
pub(crate) fn run_sweep(
    mut sweep: Sweep,
    command: String,
    header: &Overrides,
    options: &SessionOptions,
    is_csv: bool,
) -> Result<SessionStatus, ReplError> {
    let template = Template::read(options)?;
    sweep.bind_placeholders(&template.placeholders());
    let configs = configs(&sweep, &options.simulation.given, header).map_err(CommandError::from)?;
    template.check(&sweep, &configs)?;
    let save = options.save.as_deref();
    let target = save.map(|path| SaveTarget::for_findings(path, editor::confirm)).transpose()?;

    let interrupt = signal::listen();
    let mut output = options.printer();
    let combinations = sweep.combinations();
    let experiment = |combination: usize, config, measure: MeasureFn| {
        let script = template.fill(&sweep, &combinations[combination]);
        run_script(&sweep, script, config, options, &interrupt, measure)
    };
    let runs = sweep::run(&sweep, &configs, &interrupt, &mut |it| output.bar(it), experiment);
    output.end_progress();
    let runs = match runs {
        Err(error) if interrupt.is_set() => {
            output.failure(Some("sweep"), &error, None)?;
            return Ok(SessionStatus::Interrupted);
        }
        runs => runs?,
    };

    // Try to save and to print before returning either error, so that one failure does not lose the
    // measurements.
    let report = SweepReport { sweep, command, is_replay: false, runs };
    let is_partial = report.is_partial();
    let saved = target.map(|target| {
        let findings = render::sweep::saved_findings(&report, target.is_picture());
        target.write_findings(&report.command, &findings)
    });
    let printed = if is_csv {
        output.answers.write_all(&render::sweep::csv(&report))
    } else {
        output.answer("sweep", &Response::Swept(Box::new(report)))
    };
    if let Some(saved) = saved {
        output.answer_as_note(&saved?);
    }
    let status = status_after(printed)?;
    Ok(if is_partial { SessionStatus::Interrupted } else { status })
}

/// Returns the configuration of each combination: that of a plain run with its values as further
/// `flags`.
fn configs(
    sweep: &Sweep,
    flags: &Overrides,
    header: &Overrides,
) -> Result<Vec<ClusterConfig>, UsageError> {
    let mut configs = Vec::new();
    for values in sweep.combinations() {
        let mut changes = Vec::new();
        for (Varied { name, setting, .. }, value) in sweep.varied.iter().zip(&values) {
            let Some(setting) = setting else { continue };
            let change = latency::parse_flag(setting, value, &FileAccess::Any);
            changes.push(change.map_err(|it| invalid_value(name, value, &it.to_string()))?);
        }

        let overrides = flags.and(changes).or(header.clone());
        configs.push(overrides.apply(&settings::defaults()).map_err(|conflict| {
            let problem = format!("with {}: {}", sweep.describe(&values), conflict.describe("--"));
            invalid(problem, "change the flags or the values")
        })?);
    }
    Ok(configs)
}

/// Runs a script as `kvsim run` does, but prints nothing.
fn run_script(
    sweep: &Sweep,
    script: Script,
    config: ClusterConfig,
    options: &SessionOptions,
    interrupt: &CtrlC,
    measure: MeasureFn,
) -> Result<(), CommandError> {
    let is_recording = false;
    let simulation_options = SimulationOptions::new(config);
    let (simulation, _) =
        Simulation::open(&simulation_options, None, is_recording, interrupt.clone())?;
    let mut output = Printer::silent();
    output.interrupt = interrupt.clone();
    let mut repl = Repl::new(Box::new(simulation), output, None, options);
    // Standard input can be read only once.
    repl.console.has_data_input = false;

    let mut driver = RunDriver { sweep, config: &simulation_options.config, mistake: None };
    script::run(&mut repl, script, &mut driver)?;
    if let Some(mistake) = driver.mistake {
        return Err(mistake.into());
    }
    measure(repl.session.backend().simulator().expect("the session is a simulation"));
    Ok(())
}

/// The driver of one run.
struct RunDriver<'a> {
    sweep: &'a Sweep,
    /// The configuration with which the run starts.
    config: &'a ClusterConfig,
    /// The first error that is not a failed request.
    mistake: Option<Diagnostic>,
}

impl Driver for RunDriver<'_> {
    fn allow_in_script(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        Ok(check_allowed(self.sweep, self.config, parsed)?)
    }

    fn judge(&mut self, result: &CommandResult) {
        if let Err(error) = result
            && !is_failed_request(error.code())
        {
            self.mistake.get_or_insert_with(|| error.diagnostic());
        }
    }

    fn bails(&self) -> bool {
        self.mistake.is_some()
    }
}

/// Refuses a command that writes a file, needs a person, or would defeat the sweep in the run that
/// starts with `config`.
fn check_allowed(
    sweep: &Sweep,
    config: &ClusterConfig,
    parsed: &ParsedCommand,
) -> Result<(), UsageError> {
    let ParsedCommand { spec, command, .. } = parsed;
    let altered = match command {
        Command::Simulator(SimulatorCommand::Configure(change))
        | Command::Journal(JournalCommand::Reshape { change, .. }) => {
            sweep.altered_by(change, config)
        }
        _ => None,
    };
    let treatment = command.treatment();
    if let Some(name) = sweep.overruled_by(&treatment.settings).or(altered) {
        let problem = format!("the script sets `{name}` itself, with `{}`", spec.name);
        let hint = "remove that command, or vary a placeholder with another name in it";
        return Err(invalid(problem, hint));
    }

    let is_refused = match command {
        Command::Console(ConsoleCommand::Exit) => false,
        Command::Journal(JournalCommand::Reshape { change, .. })
            if change.setting.name == "seed" =>
        {
            return Err(invalid(
                "the script sets `seed` itself",
                "use `--seed` for the first seed",
            ));
        }
        _ => {
            treatment.needs_terminal
                || treatment.opens_clusters
                || treatment.written_file().is_some()
        }
    };
    if is_refused {
        let instead = "remove it from the script".to_owned();
        return Err(UsageError::NotHere { command: spec.name, place: "a sweep", instead });
    }
    Ok(())
}

/// A script with placeholders.
struct Template {
    name: String,
    access: FileAccess,
    lines: Vec<Vec<u8>>,
}

impl Template {
    fn read(options: &SessionOptions) -> Result<Template, CommandError> {
        let Script { name, access, input, .. } =
            Script::from_source(&options.input, options.trusts_scripts)?;
        let mut lines = Vec::new();
        let mut size = 0;
        for line in input {
            let ScriptLine { bytes, .. } = line.map_err(|error| unreadable(&name, &error, 0))?;
            size += bytes.len() + 1;
            if size > MAX_SCRIPT_BYTES {
                let remedy = "put the data into a file, and `load` it";
                return Err(CommandError::file(
                    &name,
                    "it is too long for a sweep",
                    "nothing was run",
                    remedy,
                ));
            }
            lines.push(bytes);
        }
        Ok(Template { name, access, lines })
    }

    /// Returns the script with the `values` of one combination.
    fn fill(&self, sweep: &Sweep, values: &[&str]) -> Script {
        let lines = self.filled_lines(sweep, values);
        let input = lines.into_iter().map(|bytes| Ok(ScriptLine { bytes, has_next: true }));
        let Template { name, access, .. } = self;
        Script {
            name: name.clone(),
            access: access.clone(),
            input: Box::new(input),
            is_file: true,
            waker: None,
        }
    }

    fn filled_lines(&self, sweep: &Sweep, values: &[&str]) -> Vec<Vec<u8>> {
        let mut lines = self.lines.clone();
        for (Varied { name, .. }, value) in sweep.varied.iter().zip(values) {
            for line in &mut lines {
                // A line that is not text has no placeholders.
                if let Ok(text) = str::from_utf8(line) {
                    *line = text.replace(&format!("{{{name}}}"), value).into_bytes();
                }
            }
        }
        lines
    }

    fn placeholders(&self) -> Vec<String> {
        let statements = self.lines.iter().flat_map(|line| parse_line(line));
        statements.flat_map(|input| placeholders(&input.typed.text)).collect()
    }

    /// Checks that each name has an effect, and that every version of the script can run with its
    /// one of the `configs`.
    fn check(&self, sweep: &Sweep, configs: &[ClusterConfig]) -> Result<(), CommandError> {
        let used = self.placeholders();
        for Varied { name, setting, .. } in &sweep.varied {
            if setting.is_none() && !used.contains(name) {
                return Err(unknown_name(name, &used).into());
            }
        }
        if let Some(name) = used.iter().find(|name| sweep.varied.iter().all(|it| it.name != **name))
        {
            let problem = format!("the script has `{{{name}}}`, but no values for it");
            return Err(invalid(problem, format!("add `--vary {name}` and its values")).into());
        }

        for (values, config) in sweep.combinations().into_iter().zip(configs) {
            for (number, line) in (1..).zip(self.filled_lines(sweep, &values)) {
                self.check_line(sweep, config, &line).map_err(|error| {
                    let place = format!("with {}, line {number}", sweep.describe(&values));
                    error.diagnostic().context(place)
                })?;
            }
        }
        Ok(())
    }

    fn check_line(
        &self,
        sweep: &Sweep,
        config: &ClusterConfig,
        line: &[u8],
    ) -> Result<(), CommandError> {
        for input in parse_line(line) {
            let parsed = input.parsed.map_err(|refusal| refusal.error)?;
            check_allowed(sweep, config, &parsed)?;
            self.access.check(&parsed)?;
        }
        Ok(())
    }
}

/// Returns the names in braces. Other text in braces, such as JSON, is not a placeholder.
fn placeholders(text: &str) -> Vec<String> {
    let is_name = |name: &&str| {
        name.starts_with(char::is_alphabetic)
            && name.chars().all(|it| it.is_alphanumeric() || it == '_' || it == '-')
    };
    let in_braces = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    in_braces.filter(is_name).map(str::to_owned).collect()
}

fn unknown_name(name: &str, placeholders: &[String]) -> UsageError {
    let settings = SETTINGS.iter().map(|setting| setting.name);
    let known = placeholders.iter().map(String::as_str).chain(settings);
    let typed = escape::abbreviated(name.as_bytes());
    let mut hint = format!("write `{{{typed}}}` in the script where its values belong");
    if let Some(nearest) = suggest::nearest(name, known) {
        hint += &format!(", or did you mean `{nearest}`?");
    }
    invalid(format!("'{typed}' is neither a setting nor a placeholder in the script"), hint)
}

/// Each thread has a copy of the script.
const MAX_SCRIPT_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use std::slice;

    use super::*;
    use crate::command::settings::Override;

    /// Compares with a plain run, in which the other setting is a flag or in the script's header.
    #[test]
    fn row_equals_a_plain_run_for_every_pair_of_settings() {
        let mut samples: Vec<(&str, Override)> = Vec::new();
        for setting in SETTINGS.iter().filter(|setting| setting.name != "seed") {
            let values = setting.choices.iter().copied().chain(["6", "2", "5ms", "7ms"]);
            let parsed = values.filter_map(|value| Some((value, setting.parse(value).ok()?)));
            let count = samples.len();
            samples.extend(parsed.take(3));
            assert!(samples.len() >= count + 2, "{}", setting.name);
        }
        let capacity = settings::named("capacity").parse("500").unwrap();
        let described = |config: &ClusterConfig| {
            settings::flags(settings::difference(&settings::defaults(), config))
        };

        for (value, change) in &samples {
            let varied = Varied::new(change.setting.name.to_owned(), vec![value.to_string()]);
            let sweep = Sweep::new(vec![varied], None, None).unwrap();
            for (_, other) in &samples {
                let given = vec![capacity.clone(), other.clone()];
                for (flags, header) in [(given.clone(), Vec::new()), (Vec::new(), given)] {
                    let header = Overrides::from_iter(header);
                    let all = Overrides::from_iter([&flags[..], slice::from_ref(change)].concat());
                    let plain = all.or(header.clone()).apply(&settings::defaults()).ok();
                    let row = configs(&sweep, &Overrides::from_iter(flags), &header).ok();
                    let row = row.map(|configs| described(&configs[0]));
                    assert_eq!(row, plain.as_ref().map(described), "{change:?} {other:?}");
                }
            }
        }
    }
}
