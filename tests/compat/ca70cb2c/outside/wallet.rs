//! A replicated wallet with a planted bug. Find it with `cargo run --release --example wallet -- swarm`.

use chronon_sim::app::{Application, Applied, ApplyContext, Draw, Testbed};
use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, Serialize)]
enum Event {
    Deposit(i64),
    Withdraw(i64),
}

#[derive(Clone)]
struct Wallet;

impl Application for Wallet {
    type State = i64;
    type Event = Event;
    type Query = ();
    type Answer = i64;

    fn genesis(&self) -> i64 {
        0
    }

    fn apply(&self, balance: &i64, event: Event, _ctx: &ApplyContext<'_>) -> Applied<i64> {
        match event {
            Event::Deposit(amount) => Ok((balance + amount, vec![])),
            Event::Withdraw(amount) if amount > *balance => Err(format!("only {balance} left")),
            // The bug: the check above forgets the fee.
            Event::Withdraw(amount) => Ok((balance - amount - 1, vec![])),
        }
    }

    fn query(&self, balance: &i64, (): ()) -> i64 {
        *balance
    }
}

fn main() -> std::process::ExitCode {
    let events = |draw: &mut Draw| {
        [Event::Deposit, Event::Withdraw][draw.below(2) as usize](draw.between(1, 9) as i64)
    };
    let invariant =
        |balance: &i64| if *balance < 0 { Err(format!("the balance is {balance}")) } else { Ok(()) };
    Testbed::new(Wallet, events, invariant).main("wallet")
}
