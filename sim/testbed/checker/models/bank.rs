//! The sequential specification of a bank, for the linearizability checker: accounts, and transfers
//! between them that never overdraw.

use super::bank_op::{Account, BankOp};
use super::bank_paths::ways;
use crate::checker::display::Shown;
use crate::checker::model::{Bounds, Model, Quick, Timed, Ways};

/// The state of a bank.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum Books {
    /// The balance of each account, or `None` if it is not open.
    Known(Vec<Option<u128>>),
    /// No read has happened yet, so any balances are possible.
    Unseen,
}

/// The model of a bank.
#[derive(Clone, Copy, Debug)]
pub struct Bank {
    accounts: usize,
    opens: bool,
}

impl Bank {
    /// Creates a bank in which every account must first be opened by [`BankOp::Open`].
    pub fn closed(accounts: usize) -> Self {
        Self { accounts, opens: true }
    }

    /// Creates a bank whose accounts are already open. The first [`BankOp::Read`] determines their
    /// balances.
    pub fn founded(accounts: usize) -> Self {
        Self { accounts, opens: false }
    }
}

impl Model for Bank {
    type State = Books;
    type Op = BankOp;

    fn initial(&self) -> Books {
        if self.opens { Books::Known(vec![None; self.accounts]) } else { Books::Unseen }
    }

    fn step(&self, state: &Books, op: &BankOp) -> Option<Books> {
        match state {
            Books::Known(balances) => step_known(balances, op),
            Books::Unseen => step_unseen(self.accounts, op),
        }
    }

    /// Omits accounts that are not open.
    fn show(&self, state: &Books) -> Shown {
        let Books::Known(balances) = state else { return Shown::text("any balances that are not negative") };
        let open = balances.iter().zip(0..).filter_map(|(balance, account)| Some((account, (*balance)?)));
        let told =
            open.map(|(account, balance)| Shown::value(account).then(Shown::text(format!(": {balance}"))));
        Shown::listed("{", told, "}")
    }

    fn is_pure(&self, op: &BankOp) -> bool {
        match op {
            BankOp::Open(..) | BankOp::Transfer(..) => false,
            // The first read of a founded bank fixes its balances, which changes the state.
            BankOp::Read(_) => self.opens,
            BankOp::Balance(..)
            | BankOp::Missing(_)
            | BankOp::Present(_)
            | BankOp::Audit(..)
            | BankOp::Impossible => true,
        }
    }

    /// Only the first read of a founded bank changes the state. Known balances stay known, so a
    /// read that matches them changes nothing now or later, and may take effect at once.
    fn looks(&self, op: &BankOp) -> bool {
        !matches!(op, BankOp::Open(..) | BankOp::Transfer(..))
    }

    fn is_pure_here(&self, op: &BankOp, hint: u64) -> bool {
        if hint & KNOWN == 0 { self.is_pure(op) } else { self.looks(op) }
    }

    fn matters_before(&self, first: &BankOp, owed: bool, then: &BankOp, hint: u64) -> bool {
        match (first, then) {
            // Two transfers commute, unless the second needs the money from the first.
            (BankOp::Transfer(_, to, _), BankOp::Transfer(from, _, _)) => {
                to == from && !is_ample(hint, *from)
            }
            (BankOp::Transfer(..), BankOp::Audit(..)) | (BankOp::Audit(..), BankOp::Transfer(..)) => false,
            (BankOp::Open(..), BankOp::Audit(..)) => true,
            (BankOp::Audit(..), BankOp::Open(..)) => owed,
            (changes, looks) if !self.is_pure_here(changes, hint) => share_an_account(changes, looks),
            (looks, changes) if !self.is_pure_here(changes, hint) => owed && share_an_account(looks, changes),
            _ => false,
        }
    }

    /// Finds what no transfers can explain in a founded bank: an overdrawn account, or two reads of
    /// all accounts with different totals. A search might give up before it reaches them.
    fn quick(&self, operations: &[Timed<BankOp>]) -> Quick {
        if self.opens {
            return Quick::Unknown;
        }
        let answered = || operations.iter().enumerate().filter(|(_, timed)| timed.returned.is_some());
        if let Some((index, _)) = answered().find(|(_, timed)| timed.op == BankOp::Impossible) {
            return Quick::Conflict(vec![index]);
        }
        let mut totals = Vec::new();
        for (index, timed) in answered() {
            if let Some(Books::Known(balances)) = step_unseen(self.accounts, &timed.op)
                && let Some(total) = balances.into_iter().sum::<Option<u128>>()
            {
                totals.push((index, total));
            }
        }
        totals.sort_by_key(|(index, _)| operations[*index].returned);
        let change = totals.array_windows().find(|[(_, before), (_, after)]| before != after);
        change.map_or(Quick::Unknown, |reads| Quick::Conflict(reads.map(|(index, _)| index).to_vec()))
    }

    fn guesses(&self, state: &Books) -> bool {
        // The guesses would miss too much in a bank that also has reads of single accounts.
        !self.opens && matches!(state, Books::Known(_))
    }

    fn ways(
        &self,
        state: &Books,
        op: &BankOp,
        open: &[&BankOp],
        lost: &[(&BankOp, u32)],
        bounds: Bounds,
    ) -> Ways {
        match (state, op) {
            (Books::Known(balances), BankOp::Read(seen)) => ways(balances, seen, open, lost, bounds),
            _ => Ways::default(),
        }
    }

    fn after_anything(&self, op: &BankOp) -> Option<Books> {
        match op {
            // The state stays unknown unless the read covers every account.
            BankOp::Read(seen) => (0..self.accounts)
                .map(|account| seen.iter().find(|of| of.0 == account).map(|of| Some(u128::from(of.1))))
                .collect::<Option<Vec<_>>>()
                .map(Books::Known),
            _ => None,
        }
    }

    /// Sets one bit for each of the first 63 accounts that can cover all its pending outgoing
    /// transfers together. The top bit says that the balances are known.
    fn hint(&self, state: &Books, open: Option<&mut dyn Iterator<Item = &BankOp>>) -> u64 {
        let Books::Known(balances) = state else { return 0 };
        let Some(open) = open else { return KNOWN };
        let mut left: Vec<Option<u128>> = balances.iter().copied().take(ACCOUNTS_HINTED).collect();
        for op in open {
            if let BankOp::Transfer(from, _, amount) = op
                && let Some(balance) = left.get_mut(*from)
            {
                *balance = balance.and_then(|balance| balance.checked_sub(u128::from(*amount)));
            }
        }
        let ample = left.iter().enumerate().filter(|(_, left)| left.is_some());
        ample.fold(KNOWN, |hint, (account, _)| hint | 1 << account)
    }
}

/// Number of accounts that a hint covers. The next bit, `KNOWN`, says that the balances are known.
const ACCOUNTS_HINTED: usize = 63;
const KNOWN: u64 = 1 << ACCOUNTS_HINTED;

/// Returns true if the hint says that the account cannot run short.
fn is_ample(hint: u64, account: Account) -> bool {
    account < ACCOUNTS_HINTED && hint >> account & 1 == 1
}

fn step_known(balances: &[Option<u128>], op: &BankOp) -> Option<Books> {
    let same = || Some(Books::Known(balances.to_vec()));
    match op {
        BankOp::Open(account, balance) => {
            let mut balances = balances.to_vec();
            let place = balances.get_mut(*account)?;
            if place.is_some() {
                return None;
            }
            *place = Some(u128::from(*balance));
            Some(Books::Known(balances))
        }
        BankOp::Transfer(from, to, amount) => transfer(balances, *from, *to, *amount),
        BankOp::Balance(account, balance) => {
            (balances.get(*account)? == &Some(u128::from(*balance))).then(same)?
        }
        BankOp::Missing(account) => balances.get(*account)?.is_none().then(same)?,
        BankOp::Present(account) => balances.get(*account)?.is_some().then(same)?,
        BankOp::Audit(accounts, total) => {
            let open = balances.iter().flatten();
            let sum: u128 = open.clone().sum();
            (open.count() as u64 == *accounts && sum == u128::from(*total)).then(same)?
        }
        BankOp::Read(seen) => {
            let holds = |(account, balance): &(Account, u64)| {
                balances.get(*account) == Some(&Some(u128::from(*balance)))
            };
            seen.iter().all(holds).then(same)?
        }
        BankOp::Impossible => None,
    }
}

fn transfer(balances: &[Option<u128>], from: Account, to: Account, amount: u64) -> Option<Books> {
    let amount = u128::from(amount);
    let left = balances.get(from).copied()??.checked_sub(amount)?;
    let received = balances.get(to).copied()??;
    let mut balances = balances.to_vec();
    if from != to {
        balances[from] = Some(left);
        balances[to] = Some(received.checked_add(amount)?);
    }
    Some(Books::Known(balances))
}

fn step_unseen(accounts: usize, op: &BankOp) -> Option<Books> {
    match op {
        // The first read includes the effect of all earlier transfers.
        BankOp::Transfer(..) => Some(Books::Unseen),
        BankOp::Read(seen) => {
            let mut balances = vec![None; accounts];
            for (account, balance) in seen {
                *balances.get_mut(*account)? = Some(u128::from(*balance));
            }
            Some(Books::Known(balances))
        }
        _ => None,
    }
}

/// Returns true if the two operations involve a common account.
fn share_an_account(one: &BankOp, other: &BankOp) -> bool {
    match (accounts_of(one), accounts_of(other)) {
        (Some(one), Some(other)) => {
            one.iter().flatten().any(|account| other.iter().flatten().any(|o| o == account))
        }
        // One of them involves all accounts.
        _ => true,
    }
}

/// Returns the accounts that `op` involves, or `None` for all accounts.
fn accounts_of(op: &BankOp) -> Option<[Option<Account>; 2]> {
    match op {
        BankOp::Open(account, _)
        | BankOp::Balance(account, _)
        | BankOp::Missing(account)
        | BankOp::Present(account) => Some([Some(*account), None]),
        BankOp::Transfer(from, to, _) => Some([Some(*from), Some(*to)]),
        BankOp::Impossible => Some([None, None]),
        BankOp::Audit(..) | BankOp::Read(_) => None,
    }
}
