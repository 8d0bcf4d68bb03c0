//! Searches in a paged geo index.

use super::*;

#[test]
fn a_search_reads_only_its_cells_and_holds_only_its_count() {
    let mut add = "GEOADD k".to_owned();
    for number in 0..6400 {
        add += &format!(" {} {} {number:0100}", number % 80, number / 80);
    }
    let mut flat = transcript::Database::new();
    let mut disk = Disk::default();
    assert_eq!(disk.run(&add), flat.run(&args(&add)));
    for line in ["GEORADIUS k 30 30 120 km", "GEORADIUS k 0 0 inf m COUNT 3 ANY"] {
        disk.page_reads = 0;
        assert_eq!(disk.run(line), flat.run(&args(line)));
        assert!(disk.page_reads < disk.pages.len() / 10, "{line}: {}", disk.page_reads);
    }
    let mut budget = Budget::FULL.with_memory(200_000);
    let farthest = "GEORADIUS k 0 0 inf m COUNT 3 DESC";
    assert_eq!(disk.try_run(farthest, &mut budget), Ok(flat.run(&args(farthest))));
    assert_eq!(disk.try_run("GEORADIUS k 0 0 inf m", &mut budget), Err(Interruption::Exhausted));
}
