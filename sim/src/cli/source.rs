//! The run that a command works on: a seed or a saved run, with the options that change what it does.

use std::path::Path;

use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::lab::SavedRun;
use tidelog_sim::shrink::Case;
use tidelog_sim::{Options, Outcome, Plan, Recording, Verdict, Without, World};

use super::args::{Plant, ShapeArgs, SourceArgs};
use super::report::{self, Commands};
use super::seed::SeedArg;
use super::{lab_file, pool};

pub(super) struct Source {
    pub(super) case: Case,
    /// The lab run, if it is one. `case` then has only its cluster.
    pub(super) lab: Option<SavedRun>,
    pub(super) plant: Plant,
    without: Without,
    /// The `failed` lines of a saved run.
    pub(super) saved: SavedFailure,
    /// The path of a saved run, as given on the command line.
    pub(super) file: Option<String>,
    pub(super) commands: Commands,
}

fn lab_case(run: &SavedRun) -> Case {
    Case { scenario: run.spec.scenario(run.seed), plan: Plan::default() }
}

impl Source {
    pub(super) fn of_seed(seed: u64, shape: &ShapeArgs, plant: &Plant, without: &[String]) -> Result<Self, String> {
        plant.mutants()?;
        let scenario = shape.shape()?.draw(seed);
        Ok(Self {
            case: Case { plan: Plan::draw(&scenario), scenario },
            lab: None,
            plant: plant.clone(),
            without: Without::new(without)?,
            saved: SavedFailure::default(),
            file: None,
            commands: Commands::of_seed(seed, plant).with(&shape.flags()).with(&report::without_flag(without)),
        })
    }

    /// Creates the source of a lab run that is saved in `file`.
    pub(super) fn of_lab_run(run: SavedRun, plant: &Plant, file: &str) -> Self {
        Self {
            case: lab_case(&run),
            lab: Some(run),
            plant: plant.clone(),
            without: Without::default(),
            saved: SavedFailure::default(),
            file: Some(file.to_owned()),
            commands: Commands::of_lab_file(file, plant),
        }
    }

    /// Generates the run of a seed, or reads it from a file. Options override a file's planted bug.
    pub(super) fn load(args: &SourceArgs, without: &[String]) -> Result<Self, String> {
        let name = &args.source;
        let has_lab_options = args.seed.is_some() || !args.set.is_empty();
        let not_a_seed = match name.parse::<SeedArg>() {
            Ok(_) if has_lab_options => return Err("--seed and --set apply only to a lab file".to_owned()),
            Ok(seed) => return Self::of_seed(seed.number()?, &args.shape, &args.plant, without),
            Err(error) => error,
        };
        let text = lab_file::read_run(Path::new(name))
            .map_err(|error| format!("{not_a_seed}; cannot read it as a file either: {error}"))?;
        let mut flags = report::without_flag(without) + if args.no_mutant { " --no-mutant" } else { "" };
        let is_toml = name.to_lowercase().ends_with(".toml") && !lab_file::is_saved_run(&text);
        let lab = if has_lab_options || is_toml {
            let seed = args.seed.map_or(Ok(1), SeedArg::number)?;
            flags += &lab_file::flags(seed, &args.set);
            Some(lab_file::one_run(name, &text, seed, &args.set)?)
        } else if SavedRun::is_lab_run(&text) {
            Some(lab_file::saved_run(name, &text)?)
        } else {
            None
        };
        let case = match &lab {
            Some(run) => lab_case(run),
            None => {
                let (scenario, plan) = failure::parse(&text).map_err(|error| format!("{name}: {error}"))?;
                Case { scenario, plan }
            }
        };
        if !args.shape.flags().is_empty() {
            return Err(format!(
                "--brokers, --workload and --focus apply only to a seed; edit the scenario in {name} instead"
            ));
        }
        args.plant.mutants()?;
        let saved = SavedFailure::read_partial(&text);
        let plant = Plant { mutant: args.plant.mutant.clone().or(saved.mutant.clone().filter(|_| !args.no_mutant)) };
        let of_file = if lab.is_some() { Commands::of_lab_file } else { Commands::of_file };
        let commands = of_file(name, &plant).with(&flags);
        let without = Without::new(without)?;
        if lab.is_some() && without.has_faults() {
            return Err(format!("--without cannot disable the faults of a lab run; remove them from {name} instead"));
        }
        Ok(Self { case, lab, plant, without, saved, file: Some(name.clone()), commands })
    }

    /// Returns the options of the run. Fails if this build lacks the planted bug of a saved run.
    pub(super) fn options(&self) -> Result<Options, String> {
        if let (Some(file), Some(bug), false) = (&self.file, &self.plant.mutant, cfg!(feature = "mutants")) {
            return Err(format!(
                "{file} was saved with the planted bug {}, and this build has no planted bugs. Build with \
                 `--features mutants`, or add --no-mutant to run the file without the bug.",
                tidelog_text::escape(bug)
            ));
        }
        Ok(Options { mutants: self.plant.mutants()?, without: self.without.clone(), ..Options::default() })
    }

    pub(super) fn world(&self, options: Options) -> World {
        match &self.lab {
            Some(run) => run.world(options),
            None => World::new(self.case.scenario.clone(), self.case.plan.clone(), options),
        }
    }

    /// Fails for a recording of `serve`. Its clients cannot react to another run, so `command` would mislead.
    pub(super) fn refuse_recording(&self, command: &str) -> Result<(), String> {
        match self.lab.as_ref().is_some_and(|run| run.traffic.is_some()) {
            true => Err(format!("`{command}` cannot vary a recording without its application; use `serve --shrink`")),
            false => Ok(()),
        }
    }

    /// Returns the run in the saved-run format, with its planted bug.
    pub(super) fn text(&self) -> String {
        let saved = SavedFailure { mutant: self.plant.mutant.clone(), ..self.saved.clone() };
        match &self.lab {
            Some(run) => run.write(Some(&saved)),
            None => failure::write_with(&self.case.scenario, &self.case.plan, Some(&saved)),
        }
    }

    /// Runs once to find the violation, and again to record. Returns `None` if the two traces differ.
    pub(super) fn record(&self, until: Option<u64>) -> Result<Option<(Outcome, Recording)>, String> {
        let mut first = self.world(Options { until, ..self.options()? });
        let mut second = self.world(Options { until, ..self.options()? });
        let trace_hash = pool::finish(&mut first).trace_hash;
        second.start_recording(first.details().first());
        let outcome = pool::finish(&mut second);
        Ok((outcome.trace_hash == trace_hash).then(|| (outcome.clone(), second.into_recording(outcome))))
    }

    /// Records the run if `outcome` is a failure, and puts the key events into its chain. Changes its verdict to
    /// `Nondeterminism` if the trace differs.
    pub(super) fn record_failure(
        &self,
        outcome: &mut Outcome,
        until: Option<u64>,
    ) -> Result<Option<Recording>, String> {
        if !report::failed(outcome) {
            return Ok(None);
        }
        let recording = self.record(until)?.filter(|(again, _)| again.trace_hash == outcome.trace_hash);
        match &recording {
            Some((_, recording)) => outcome.chain = recording.key_events(),
            None => (outcome.verdict, outcome.findings) = (Verdict::Nondeterminism, Vec::new()),
        }
        Ok(recording.map(|(_, recording)| recording))
    }
}
