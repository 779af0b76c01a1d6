//! Compares what the producers were told with what the participants show.

use crate::checker::CheckResult;
use pyralog_model::TransactionOutcome::{self, Commit};

#[derive(Debug, Default)]
pub(super) struct TransactionChecker(Vec<CheckedTransaction>);

#[derive(Debug, Default)]
struct CheckedTransaction {
    writes: usize,
    committed_writes: usize,
    is_commit_sent: bool,
    answered: Option<TransactionOutcome>,
    shown: Option<TransactionOutcome>,
}

impl TransactionChecker {
    /// Returns the number of a new transaction.
    pub(super) fn begin(&mut self, writes: usize) -> usize {
        self.0.push(CheckedTransaction { writes, ..CheckedTransaction::default() });
        self.0.len() - 1
    }

    pub(super) fn commit_sent(&mut self, number: usize) {
        self.0[number].is_commit_sent = true;
    }

    pub(super) fn answered(&mut self, number: usize, outcome: TransactionOutcome) -> CheckResult {
        self.0[number].answered = Some(outcome);
        self.check_answer(number)
    }

    /// A participant has given this outcome to a write.
    pub(super) fn shown(&mut self, number: usize, outcome: TransactionOutcome) -> CheckResult {
        let transaction = &mut self.0[number];
        transaction.committed_writes += usize::from(outcome == Commit);
        let is_unwanted = outcome == Commit && !transaction.is_commit_sent;
        if is_unwanted || *transaction.shown.get_or_insert(outcome) != outcome {
            return Err(format!(
                "TORN: a write of {number} has the outcome {outcome:?}: {transaction:?}"
            ));
        }
        self.check_answer(number)
    }

    pub(super) fn check_end(&self) -> CheckResult {
        let is_committed = |it: &&CheckedTransaction| it.shown.or(it.answered) == Some(Commit);
        match self.0.iter().filter(is_committed).find(|it| it.committed_writes != it.writes) {
            Some(transaction) => Err(format!("TORN: writes are lost or doubled: {transaction:?}")),
            None => Ok(()),
        }
    }

    fn check_answer(&self, number: usize) -> CheckResult {
        match self.0[number].answered.zip(self.0[number].shown) {
            Some((answered, shown)) if answered != shown => {
                Err(format!("ANSWER: {number} is {shown:?}, but was answered as {answered:?}"))
            }
            _ => Ok(()),
        }
    }
}
