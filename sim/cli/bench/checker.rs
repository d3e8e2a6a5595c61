//! `chronon-sim bench checker`: measures the time, memory and verdicts of the linearizability
//! checker.
//!
//! The command starts its own executable once per row, so that each row has its own peak memory.
//! Histories are generated from fixed seeds, so they are the same on every machine.

use std::process::Command;
use std::time::Instant;

use clap::Args;

use super::memory::peak_memory_mib;
use crate::checker::generate::{Recipe, history};
use crate::checker::{Limits, MODELS, Verdict, check};
use crate::run::ALL_HELD;

/// Arguments of `bench checker`.
#[derive(Clone, Debug, Args)]
pub(super) struct CheckerArgs {
    /// Measure only this model.
    #[arg(long, value_name = "NAME", value_parser = MODELS)]
    model: Option<String>,
    /// Number of histories per row.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    histories: u64,
    /// Measure only this row, in this process.
    #[arg(long, value_name = "N", hide = true)]
    row: Option<usize>,
}

/// History sizes: operations, clients per key, and keys.
const SIZES: [(usize, u64, u64); 3] = [(10_000, 20, 1), (100_000, 5, 1), (100_000, 5, 20)];

/// Numbers of distinct values written. `None` means that no value repeats.
const VALUES: [Option<u64>; 3] = [None, Some(100), Some(5)];

const LOST_PPM: u32 = 10_000;

/// Prints the table and returns the exit status.
pub(super) fn run(args: &CheckerArgs, json: bool) -> Result<u8, String> {
    let rows = rows();
    if let Some(row) = args.row {
        let recipe = rows
            .get(row)
            .ok_or_else(|| format!("--row {row}: there are only {} rows, counted from 0", rows.len()))?;
        println!("{}", measure(recipe, args.histories)?);
        return Ok(ALL_HELD);
    }
    if !json {
        println!(
            "model        operations clients keys  values  answers  seconds at most  MiB  linearizable  violated  given up"
        );
    }
    let program =
        std::env::current_exe().map_err(|error| format!("cannot locate this executable: {error}"))?;
    for (row, recipe) in rows.iter().enumerate() {
        if args.model.as_ref().is_some_and(|model| model != recipe.model) {
            continue;
        }
        let mut command = Command::new(&program);
        command.args(["bench", "checker", "--row", &row.to_string()]);
        command.args(["--histories", &args.histories.to_string()]);
        let output = command.output().map_err(|error| format!("{}: {error}", program.display()))?;
        if !output.status.success() {
            return Err(format!(
                "the process that measures row {row} of the checker benchmark failed: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            ));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let figures: serde_json::Value = serde_json::from_str(&text).map_err(|error| {
            format!("the result of row {row} of the checker benchmark is not valid JSON: {error}")
        })?;
        if json {
            println!("{figures}");
        } else {
            println!("{}", line(recipe, &figures));
        }
    }
    Ok(ALL_HELD)
}

fn rows() -> Vec<Recipe> {
    let mut rows = Vec::new();
    for model in MODELS {
        for (operations, clients, keys) in SIZES {
            for values in VALUES {
                // Mutex operations have no values.
                if model == "mutex" && values.is_some() {
                    continue;
                }
                for wrong in [false, true] {
                    rows.push(Recipe { model, operations, clients, keys, lost_ppm: LOST_PPM, values, wrong });
                }
            }
        }
    }
    rows
}

fn measure(recipe: &Recipe, histories: u64) -> Result<serde_json::Value, String> {
    let mut slowest = 0.0_f64;
    let mut held = 0;
    let mut violated = 0;
    let mut given_up = 0;
    for seed in 1..=histories {
        let history = history(recipe, seed).map_err(|error| error.to_string())?;
        let began = Instant::now();
        let verdict = check(recipe.model, &history, Limits::default()).map_err(|error| error.to_string())?;
        slowest = slowest.max(began.elapsed().as_secs_f64());
        match verdict {
            Verdict::Linearizable { .. } => held += 1,
            Verdict::Violation(_) => violated += 1,
            Verdict::GaveUp { .. } => given_up += 1,
        }
    }
    Ok(serde_json::json!({
        "type": "bench checker",
        "model": recipe.model,
        "operations": recipe.operations,
        "clients": recipe.clients,
        "keys": recipe.keys,
        "values": recipe.values,
        "lost_ppm": recipe.lost_ppm,
        "wrong": recipe.wrong,
        "seconds_at_most": slowest,
        "peak_memory_mib": peak_memory_mib(),
        "linearizable": held,
        "violated": violated,
        "given_up": given_up,
    }))
}

fn line(recipe: &Recipe, figures: &serde_json::Value) -> String {
    let Recipe { model, operations, clients, keys, values, wrong, .. } = recipe;
    let values = values.map_or("unique".to_owned(), |values| values.to_string());
    let answers = if *wrong { "one wrong" } else { "right" };
    let seconds = figures["seconds_at_most"].as_f64().unwrap_or_default();
    let held = &figures["linearizable"];
    let violated = &figures["violated"];
    let given_up = &figures["given_up"];
    format!(
        "{model:<12} {operations:>10} {clients:>7} {keys:>4}  {values:>6}  {answers:<9}{seconds:>14.2}  {:>4}  \
         {held:>12}  {violated:>8}  {given_up:>8}",
        figures["peak_memory_mib"]
    )
}
