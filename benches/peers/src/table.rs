//! Rounds, their medians, and the tables in Markdown.

use std::time::Instant;

use anyhow::Result;

/// The size of a comparison.
pub struct Plan {
    pub keys: u64,
    pub rounds: u64,
}

impl Plan {
    /// Returns the result of each round. In a round the stores take turns, so that a noisy machine
    /// slows all alike.
    pub fn repeat<T>(&self, mut round: impl FnMut() -> Result<T>) -> Result<Vec<T>> {
        let announced =
            (1..=self.rounds).inspect(|number| eprintln!("round {number} of {}", self.rounds));
        announced.map(|_| round()).collect()
    }
}

pub fn rate(count: u64, started: Instant) -> f64 {
    count as f64 / started.elapsed().as_secs_f64()
}

pub fn median(rates: impl Iterator<Item = f64>) -> f64 {
    let mut rates: Vec<f64> = rates.collect();
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

pub fn print_head(plan: &Plan, title: &str) {
    println!("\n{title}; medians of {} rounds\n", plan.rounds);
    println!("| work | kvsim | peer | its figure | ratio |\n|---|--:|---|--:|--:|");
}

pub fn print_row(work: &str, ours: f64, peer: &str, theirs: f64) {
    let shown = |figure: f64| format!("{figure:.*}", if figure < 100.0 { 1 } else { 0 });
    println!("| {work} | {} | {peer} | {} | {:.2} |", shown(ours), shown(theirs), ours / theirs);
}
