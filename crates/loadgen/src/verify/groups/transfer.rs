//! Transfers between the accounts of a bank must keep its total, and overdraw none of them.

use std::sync::Arc;

use kvorum_client::{Step, Transaction};

use super::{Job, KEYS, Scenario, draw_keys, parse};
use crate::Error;
use crate::workload::random::Random;

const BANKS: usize = 4;
const OPENING_BALANCE: u64 = 100;

/// Each group is a bank, and all clients use all banks.
pub(in crate::verify) struct Banks(Job);

impl Banks {
    pub(in crate::verify) async fn open(job: Job) -> Result<Arc<Banks>, Error> {
        for bank in 0..BANKS {
            let puts = (0..KEYS).map(|account| job.put(bank, account, OPENING_BALANCE));
            let opening = puts.fold(Transaction::new(), Transaction::then);
            let opened = job.clients[0].transact(&opening).await;
            opened.map_err(|error| Error::client("open the accounts", &error))?;
        }
        Ok(Arc::new(Banks(job)))
    }
}

impl Scenario for Banks {
    fn job(&self) -> &Job {
        &self.0
    }

    fn groups(&self) -> usize {
        BANKS
    }

    async fn step(&self, client: usize, random: &mut Random) {
        let job = self.job();
        let bank = random.below(BANKS as u64) as usize;
        if random.below(4) == 0 {
            self.conclude(client, bank).await;
            return;
        }
        let [from, to] = draw_keys::<2>(random).map(|account| job.key(bank, account));
        let amount = 1 + random.below(OPENING_BALANCE / 2) as i64;
        let transfer = Transaction::new()
            .if_at_least(from.clone(), amount)
            .then(Step::increment(from, -amount).ttl(job.ttl))
            .then(Step::increment(to, amount).ttl(job.ttl));
        // Audits must pass whatever the outcome is.
        let _ = job.write(client, &transfer).await;
    }

    async fn conclude(&self, client: usize, bank: usize) -> Option<()> {
        let job = self.job();
        let found = job.read(client, &job.with_gets(Transaction::new(), bank, 0..KEYS)).await?;
        let balances = found.values.into_iter().filter_map(|found| parse::<i64>(&found?.value));
        job.report(bank, audit(&balances.collect::<Vec<_>>()));
        Some(())
    }
}

fn audit(balances: &[i64]) -> Result<(), String> {
    let total: i128 = balances.iter().copied().map(i128::from).sum();
    let expected = i128::from(KEYS * OPENING_BALANCE);
    if balances.len() != KEYS as usize {
        Err(format!("an account is missing or not a number; the others hold {balances:?}"))
    } else if total != expected {
        Err(format!("the total is {total} instead of {expected}: {balances:?}"))
    } else if balances.iter().any(|balance| *balance < 0) {
        Err(format!("a balance is negative: {balances:?}"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_finds_wrong_totals_overdrafts_and_missing_accounts() {
        let check = |two: &[i64]| audit(&[two, &[100; 8]].concat());
        assert_eq!(check(&[0, 200]), Ok(()));
        assert!(check(&[99, 100]).unwrap_err().contains("999 instead of 1000"));
        assert!(check(&[-1, 201]).unwrap_err().contains("negative"));
        assert!(check(&[200]).unwrap_err().contains("missing"));
    }
}
