//! `chronon bank`: a client of the demo bank, whose transfers never create or lose money.

use chronon_core::demos::bank::{BankAnswer, BankCommand, BankError};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use clap::{Args, Subcommand};
use serde_json::json;

use crate::args::{FreshnessArgs, NodesArgs, parse_group};
use crate::output::Answer;
use crate::output::counted;

/// Open accounts and transfer money in a replicated bank.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon bank open 1 100\n\
    chronon bank open 2 0\n\
    chronon bank transfer 1 2 30")]
pub(crate) struct BankArgs {
    #[command(subcommand)]
    verb: BankVerb,
    #[command(flatten)]
    nodes: NodesArgs,
    /// The number of the consensus group that runs the bank.
    #[arg(long = "consensus-group", value_name = "NUMBER", global = true, default_value = "0", value_parser = parse_group)]
    group: GroupId,
}

#[derive(Debug, Subcommand)]
enum BankVerb {
    /// Open an account with an initial balance.
    #[command(after_help = "chronon bank open 1 100")]
    Open {
        /// The number of the new account.
        account: u64,
        /// The initial balance.
        balance: u64,
    },
    /// Transfer money between two accounts.
    #[command(after_help = "chronon bank transfer 1 2 30")]
    Transfer {
        /// The account to debit.
        from: u64,
        /// The account to credit.
        to: u64,
        /// The amount.
        amount: u64,
    },
    /// Show the balance of an account.
    #[command(after_help = "chronon bank balance 1")]
    Balance {
        /// The number of the account.
        account: u64,
        #[command(flatten)]
        freshness: FreshnessArgs,
    },
    /// Show the number of accounts and the sum of their balances.
    #[command(after_help = "chronon bank audit")]
    Audit,
}

pub(crate) fn run(args: &BankArgs) -> anyhow::Result<Answer> {
    let command = match &args.verb {
        BankVerb::Open { account, balance } => BankCommand::Open { account: *account, balance: *balance },
        BankVerb::Transfer { from, to, amount } => {
            BankCommand::Transfer { from: *from, to: *to, amount: *amount }
        }
        BankVerb::Balance { account, freshness } => {
            return balance(args, *account, freshness.freshness());
        }
        BankVerb::Audit => BankCommand::Audit,
    };
    Ok(match super::ask(&args.nodes, args.group, &command)? {
        BankAnswer::Opened => Answer { text: "opened".to_owned(), json: json!({ "opened": true }) },
        BankAnswer::Transferred => {
            Answer { text: "transferred".to_owned(), json: json!({ "transferred": true }) }
        }
        BankAnswer::Balance(_) => anyhow::bail!(
            "unexpected reply: the node answered a bank command with a balance; check that \
             --consensus-group runs the bank demo"
        ),
        BankAnswer::Audit { accounts, total } => Answer {
            text: format!("{}, with a total balance of {total}", counted(accounts, "account")),
            json: json!({ "accounts": accounts, "total": total }),
        },
    })
}

fn balance(args: &BankArgs, account: u64, freshness: Freshness) -> anyhow::Result<Answer> {
    let question = BuiltinQuery::Balance { account };
    let (op, view) = args.nodes.connector().query(&args.nodes.client(), args.group, &question, freshness)?;
    let BuiltinView::Balance(balance) = view else {
        anyhow::bail!(
            "group {} does not run the bank demo; choose another with --consensus-group",
            args.group
        )
    };
    let balance = balance.ok_or(BankError::NoAccount { account })?;
    Ok(Answer { text: balance.to_string(), json: json!({ "balance": balance, "op": op.get() }) })
}
