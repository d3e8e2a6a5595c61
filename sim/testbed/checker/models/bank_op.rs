//! The operations of a bank history, as the linearizability checker's bank model takes them.

/// An account, as an index that the caller assigns.
pub type Account = usize;

/// A call on a bank with its result.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum BankOp {
    /// The account was opened with this balance.
    Open(Account, u64),
    /// The amount went from the first account to the second.
    Transfer(Account, Account, u64),
    /// The account had this balance.
    Balance(Account, u64),
    /// The account was not open.
    Missing(Account),
    /// The account was open.
    Present(Account),
    /// The bank had this number of accounts and this total balance.
    Audit(u64, u64),
    /// An atomic read saw these balances.
    Read(Vec<(Account, u64)>),
    /// A result that no correct bank gives.
    Impossible,
}
