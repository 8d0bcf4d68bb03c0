//! The command line, and its expansion into simulation runs (cells).

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};

use crate::scenarios::{Cell, Lengths, Part};
use crate::variants::Variant;

/// Clusters of at least this size run fewer seeds.
const LARGE: usize = 500;

/// Compares kvorum-gossip with foca and chitchat in one simulated network.
#[derive(Debug, Parser)]
#[command(version)]
pub(crate) struct Args {
    /// Cluster sizes, at least 5 [default: 10,100,1000; with --short 10,50]
    #[arg(long, value_delimiter = ',')]
    pub(crate) nodes: Vec<usize>,
    /// Number of seeds; clusters of 500 nodes or more run a fifth as many [default: 5; with --short
    /// 1]
    #[arg(long)]
    pub(crate) seeds: Option<u64>,
    /// Libraries and settings [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) variants: Vec<Variant>,
    /// Scenarios to run [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) parts: Vec<Part>,
    /// Smaller clusters and shorter scenarios: finishes within three minutes
    #[arg(long)]
    pub(crate) short: bool,
    /// Number of simulations to run in parallel
    #[arg(long, default_value_t = 1)]
    pub(crate) jobs: usize,
    /// Timeout of one simulation, in seconds of real time
    #[arg(long, default_value_t = 900)]
    pub(crate) patience: u64,
    /// Also write all results to this JSON file
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
    /// Run one simulation and print its outcome; used for child processes
    #[arg(long, hide = true)]
    pub(crate) cell: Option<String>,
}

impl Args {
    pub(crate) fn cells(&self) -> Result<Vec<Cell>> {
        let sizes = if self.short { vec![10, 50] } else { vec![10, 100, 1000] };
        let sizes = if self.nodes.is_empty() { sizes } else { self.nodes.clone() };
        if let Some(size) = sizes.iter().find(|size| !(5..=10_000).contains(*size)) {
            bail!("--nodes must be from 5 to 10000, not {size}");
        }
        let seeds = self.seeds.unwrap_or(if self.short { 1 } else { 5 });
        let (variants, parts) = (or_all(&self.variants), or_all(&self.parts));
        let mut cells = Vec::new();
        for nodes in sizes {
            let seeds = if nodes >= LARGE { seeds.div_ceil(5) } else { seeds };
            for seed in 1..=seeds {
                for (loss_percent, part) in
                    [(0, Part::Life), (20, Part::Life), (0, Part::Pauses), (0, Part::Heal)]
                {
                    let lengths = Lengths::of(nodes, self.short);
                    let cell = |variant: &Variant| Cell {
                        variant: *variant,
                        nodes,
                        loss_percent,
                        part,
                        seed,
                        lengths,
                    };
                    if parts.contains(&part) {
                        cells.extend(variants.iter().map(cell));
                    }
                }
            }
        }
        Ok(cells)
    }
}

fn or_all<T: ValueEnum + Clone>(chosen: &[T]) -> Vec<T> {
    if chosen.is_empty() { T::value_variants().to_vec() } else { chosen.to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_expands_to_cells() {
        let cells = |text: &str| Args::try_parse_from(text.split(' ')).unwrap().cells();
        assert_eq!(cells("gossip --short").unwrap().len(), 2 * 4 * 7);
        let some =
            cells("gossip --nodes 10,1000 --seeds 6 --variants kvorum,foca --parts life").unwrap();
        assert_eq!(some.len(), (6 + 2) * 2 * 2);
        assert!(some.iter().all(|cell| cell.part == Part::Life));
        assert!(cells("gossip --nodes 4").is_err());
    }
}
