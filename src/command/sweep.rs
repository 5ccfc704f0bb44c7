//! A *sweep* repeats an experiment for several values of one or two names, each with several seeds.
//!
//! The experiment is a script (`kvsim sweep`), or the session so far (`sweep` at the prompt). A
//! *run* is one combination of values with one seed, on its own cluster in memory. This module has
//! the plan and the results; `session::sweep` executes the runs.

use kvsim_core::types::ErrorCode;
use kvsim_sim::api::ClusterConfig;

use super::caveats::Caveats;
use super::findings::MAX_CURVES;
use super::measures::{self, MEASURES, Measure};
use super::settings::{self, Change, Override, Setting};
use super::{UsageError, escape, suggest, units};

/// The plan of a sweep.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// One or two. The first is the horizontal axis, and the second gives the curves.
    pub varied: Vec<Varied>,
    pub seeds: usize,
    /// The measures that the user has asked for, if any.
    pub chosen: Vec<&'static Measure>,
}

/// A setting, or a placeholder of a script, with its values as they were typed.
#[derive(Clone, Debug)]
pub struct Varied {
    pub name: String,
    pub values: Vec<String>,
    /// The setting that takes the values, unless they only fill a placeholder.
    pub setting: Option<&'static Setting>,
}

impl Varied {
    pub fn new(name: String, values: Vec<String>) -> Varied {
        Varied { setting: settings::find(&name), name, values }
    }

    /// Describes one of the values: `read 1`.
    pub fn describe(&self, value: &str) -> String {
        format!("{} {}", self.name, escape::abbreviated(value.as_bytes()))
    }
}

/// The results of a sweep.
#[derive(Debug)]
pub struct SweepReport {
    pub sweep: Sweep,
    /// The command as it was typed. It begins with `kvsim`, or with `kvsim>` at the prompt.
    pub command: String,
    /// True if the experiment is the session, and not a script.
    pub is_replay: bool,
    /// The finished runs, by combination and then by seed. After Ctrl-C some are missing.
    pub runs: Vec<Run>,
}

/// A finished run.
#[derive(Debug)]
pub struct Run {
    /// Its index in [`Sweep::combinations`].
    pub combination: usize,
    pub seed: u64,
    /// The value of each of [`Sweep::measures`], if the run had data for it.
    pub results: Vec<Option<f64>>,
    pub caveats: Caveats,
}

impl Sweep {
    /// Checks a plan. `measures` is a list with commas. The values are not checked.
    pub fn new(
        varied: Vec<Varied>,
        seeds: Option<usize>,
        measures: Option<&str>,
    ) -> Result<Sweep, UsageError> {
        check_varied(&varied)?;

        let seeds = seeds.unwrap_or(DEFAULT_SEEDS);
        if !(1..=MAX_SEEDS).contains(&seeds) {
            let problem = format!("`--seeds` must be from 1 to {MAX_SEEDS}");
            return Err(invalid(problem, "choose another value"));
        }

        let mut chosen: Vec<&Measure> = Vec::new();
        for name in measures.into_iter().flat_map(|list| list.split(',')) {
            let measure = measures::find(name).ok_or_else(|| unknown_measure(name))?;
            if chosen.iter().all(|other| other.name != measure.name) {
                chosen.push(measure);
            }
        }
        Ok(Sweep { varied, seeds, chosen })
    }

    /// Returns the measures that each run takes.
    pub fn measures(&self) -> Vec<&'static Measure> {
        if self.chosen.is_empty() {
            return MEASURES.iter().collect();
        }

        // Only successes have a latency, so its curve levels off at the timeout in an overload.
        let mut taken = self.chosen.clone();
        if taken.iter().any(|measure| measure.is_latency()) && !self.has_chosen("error_share") {
            taken.push(measures::named("error_share"));
        }
        taken
    }

    pub fn has_chosen(&self, name: &str) -> bool {
        self.chosen.iter().any(|measure| measure.name == name)
    }

    /// Returns each combination of values, with one value for each of `varied`. The last changes
    /// fastest.
    pub fn combinations(&self) -> Vec<Vec<&str>> {
        let mut combinations = vec![Vec::new()];
        for Varied { values, .. } in &self.varied {
            let mut longer = Vec::new();
            for start in &combinations {
                longer.extend(values.iter().map(|value| [&start[..], &[value.as_str()]].concat()));
            }
            combinations = longer;
        }
        combinations
    }

    pub fn run_count(&self) -> usize {
        self.varied.iter().map(|varied| varied.values.len()).product::<usize>() * self.seeds
    }

    /// Describes a combination: `read 1, write 2`.
    pub fn describe(&self, values: &[&str]) -> String {
        let pairs = self.varied.iter().zip(values).map(|(varied, value)| varied.describe(value));
        pairs.collect::<Vec<_>>().join(", ")
    }

    /// Returns the name of a varied setting that is overruled if these settings are `set`.
    pub fn overruled_by(&self, set: &[&Setting]) -> Option<&str> {
        let overruled = self.settings().find(|varied| set.iter().any(|set| set.overlaps(varied)));
        overruled.map(|setting| setting.name)
    }

    /// Returns the name of a varied setting that `change` alters in `config` as a side effect, as
    /// `zones 3,3,3` alters `nodes`.
    pub fn altered_by(&self, change: &Override, config: &ClusterConfig) -> Option<&str> {
        let changed = change.apply(config).ok()?;
        let altered = self.settings().find(|varied| varied.value(config) != varied.value(&changed));
        altered.map(|setting| setting.name)
    }

    fn settings(&self) -> impl Iterator<Item = &'static Setting> {
        self.varied.iter().filter_map(|varied| varied.setting)
    }

    /// Notes the `placeholders` of the script. Usually a name can be a setting and a placeholder at
    /// once. But a placeholder such as `{repair}` is more likely to mean a command or a time, so it
    /// does not change the setting of that name.
    pub fn bind_placeholders(&mut self, placeholders: &[String]) {
        for Varied { name, setting, .. } in &mut self.varied {
            setting.take_if(|it| it.change == Change::Startup && placeholders.contains(name));
        }
    }
}

impl SweepReport {
    /// Returns true if Ctrl-C has stopped the sweep.
    pub fn is_partial(&self) -> bool {
        self.runs.len() < self.sweep.run_count()
    }
}

/// Returns true for the errors of a request that the cluster could not serve. In a sweep they are
/// results, and all other errors are mistakes.
pub fn is_failed_request(code: Option<ErrorCode>) -> bool {
    matches!(
        code,
        Some(
            ErrorCode::NoQuorum
                | ErrorCode::Timeout
                | ErrorCode::Unavailable
                | ErrorCode::DiskFull
                | ErrorCode::WriteFailed
                | ErrorCode::ConditionFailed
                | ErrorCode::StepFailed
        )
    )
}

/// Returns E401 for `sweep`.
pub fn invalid(problem: impl Into<String>, hint: impl Into<String>) -> UsageError {
    UsageError::BadSetting { command: "sweep", problem: problem.into(), hint: hint.into() }
}

/// Returns the error for a `value` that the setting `name` does not take.
pub fn invalid_value(name: &str, value: &str, expected: &str) -> UsageError {
    let value = escape::abbreviated(value.as_bytes());
    invalid(
        format!("'{value}' is not a valid value for `{name}` ({expected})"),
        "choose other values, and separate them with spaces",
    )
}

fn check_varied(varied: &[Varied]) -> Result<(), UsageError> {
    if varied.len() > MAX_VALUES.len() {
        return Err(invalid("a sweep varies at most two names", "run several sweeps"));
    }
    if let [first, second] = varied
        && first.name == second.name
    {
        let name = escape::abbreviated(first.name.as_bytes());
        return Err(invalid(
            format!("'{name}' is varied twice"),
            "give all its values in one list",
        ));
    }

    for (Varied { name, values, .. }, max) in varied.iter().zip(MAX_VALUES) {
        if name == "seed" {
            return Err(invalid("every sweep varies the seed", "use `--seeds N` for more of them"));
        }
        // The value of `zones` is a list itself.
        if let [value] = &values[..]
            && value.contains(',')
            && units::whole_number(value).is_some()
            && name != "zones"
        {
            let (list, number) = (value.replace(',', " "), value.replace(',', ""));
            let problem = format!("'{value}' may be one number or several");
            return Err(invalid(problem, format!("write `{list}` for several, or `{number}`")));
        }
        if values.len() > max {
            let name = escape::abbreviated(name.as_bytes());
            let problem =
                format!("'{name}' has {} values, but this list may have {max}", values.len());
            return Err(invalid(problem, "use fewer values"));
        }
    }
    Ok(())
}

fn unknown_measure(name: &str) -> UsageError {
    let hint = match suggest::nearest(name, MEASURES.iter().map(|measure| measure.name)) {
        Some(nearest) => format!("did you mean `{nearest}`? `help measures` lists them all"),
        None => "`help measures` lists them".to_owned(),
    };
    invalid(format!("there is no measure '{}'", escape::abbreviated(name.as_bytes())), hint)
}

const DEFAULT_SEEDS: usize = 5;
const MAX_SEEDS: usize = 1_000;
/// The most values of the first name, which share an axis, and of the second.
const MAX_VALUES: [usize; 2] = [100, MAX_CURVES];
