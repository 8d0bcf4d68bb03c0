//! `floors counts`: the work that three nodes do per operation. Counts are steadier than times.

mod args;
mod native;
mod valgrind;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;

use crate::cluster::Programs;
use crate::processes::is_installed;
use crate::report::{grouped, markdown, rounded, write};
use args::Workload;
use native::Native;
use valgrind::Valgrind;

pub(crate) use args::CountsArgs;

#[derive(Debug, Serialize)]
struct Counts {
    records: u64,
    rows: Vec<Row>,
}

/// The counts of one workload, per operation. `None` is a count that was not taken.
#[derive(Debug, Serialize)]
struct Row {
    name: Workload,
    #[serde(flatten)]
    native: Native,
    instructions: Option<f64>,
    allocations: Option<f64>,
    bytes_copied: Option<f64>,
}

pub(crate) fn counts(args: &CountsArgs) -> Result<()> {
    let programs = Programs::find(args.programs.as_deref())?;
    ensure!(
        args.no_valgrind || is_installed(Path::new(valgrind::PROGRAM)),
        "cannot run valgrind: install it, or pass --no-valgrind"
    );
    let is_wanted = |it: &Workload| args.workloads.is_empty() || args.workloads.contains(it);
    let row = |name: Workload| {
        eprintln!("counting: {}", name.label());
        let native = native::count(&programs, name, args.records.get(), name.ops(args.ops))?;
        Ok(Row { name, native, instructions: None, allocations: None, bytes_copied: None })
    };
    let workloads = Workload::value_variants().iter().copied().filter(is_wanted);
    let mut rows: Vec<Row> = workloads.map(row).collect::<Result<_>>()?;
    // If valgrind fails, the counts so far are still worth printing.
    let outcome = if args.no_valgrind { Ok(()) } else { add_valgrind(args, &programs, &mut rows) };
    print!("{}\nPer operation, summed over three nodes.\n", table(&rows));
    let counts = Counts { records: args.records.get(), rows };
    args.report.as_deref().map_or(Ok(()), |path| write(&counts, path))?;
    outcome
}

fn add_valgrind(args: &CountsArgs, programs: &Programs, rows: &mut [Row]) -> Result<()> {
    let runs: Vec<_> = rows.iter().map(|row| (row.name, row.name.ops(args.valgrind_ops))).collect();
    let valgrind = Valgrind { programs, records: args.valgrind_records.get(), runs: &runs };
    let counts = valgrind.callgrind().context("cannot count instructions and allocations")?;
    for (row, [instructions, allocations]) in rows.iter_mut().zip(counts) {
        (row.instructions, row.allocations) = (Some(instructions), Some(allocations));
    }
    let counts = valgrind.bytes_copied().context("cannot count bytes copied")?;
    rows.iter_mut().zip(counts).for_each(|(row, count)| row.bytes_copied = Some(count));
    Ok(())
}

/// The growth of a total per operation. It is negative if noise outweighs too few operations.
fn per_op(before: u64, after: u64, ops: u64) -> f64 {
    rounded((after as f64 - before as f64) / ops as f64, 3)
}

fn table(rows: &[Row]) -> String {
    let header = [
        "",
        "system calls",
        "wake-ups",
        "disk bytes",
        "CPU µs",
        "instructions",
        "allocations",
        "bytes copied",
    ];
    let line = |row: &Row| {
        let Native { system_calls, wake_ups, disk_bytes, cpu_us } = row.native;
        let cells = [
            Some(row.name.label().to_owned()),
            system_calls.map(|count| format!("{count:.2}")),
            Some(format!("{wake_ups:.2}")),
            Some(grouped(disk_bytes)),
            Some(format!("{cpu_us:.1}")),
            row.instructions.map(grouped),
            row.allocations.map(|count| format!("{count:.1}")),
            row.bytes_copied.map(grouped),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).to_vec()
    };
    let lines = [header.map(str::to_owned).to_vec()].into_iter().chain(rows.iter().map(line));
    markdown(&lines.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_shows_differences_per_operation_and_a_dash_for_what_was_not_counted() {
        let row = Row {
            name: Workload::Get,
            native: Native { system_calls: None, wake_ups: 0.25, disk_bytes: 0.0, cpu_us: 20.0 },
            instructions: Some(per_op(5_000_000, 35_000_000, 1000)),
            allocations: Some(per_op(900, 400, 1000)),
            bytes_copied: None,
        };
        let line = table(&[row]).lines().nth(2).unwrap().replace(' ', "");
        assert_eq!(line, "|get,64connections|-|0.25|0|20.0|30,000|-0.5|-|");
    }
}
