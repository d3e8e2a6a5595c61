//! The Rust blocks of the manual that are not whole programs, each with the context that its page leaves out.

#![allow(dead_code, unused_variables)]

#[path = "register.rs"]
mod register;

type Outcome = Result<(), Box<dyn std::error::Error>>;

fn main() {}

#[rustfmt::skip]
mod client {
    use std::time::Duration;

    use chronon_client::events::{Due, Events, EventsError, NewEvent, Subscribe};

    async fn remind() -> Result<(), EventsError> {
        let events = Events::connect(["http://127.0.0.1:9000"], Duration::from_secs(10)).await?;

        let event = NewEvent::new("reminders", "tea is ready").named("tea-1");
        events.publish(event.due(Due::In(Duration::from_secs(2)))).await?;

        let mut deliveries = events.subscribe(Subscribe::new("reminders", "kitchen"))?;
        while let Some(delivered) = deliveries.next().await {
            let delivered = delivered?;
            println!("{}", String::from_utf8_lossy(delivered.payload()));
            delivered.ack().await?;
        }
        Ok(())
    }
}

#[rustfmt::skip]
mod transactions {
    use chronon_client::events::{Delivered, Events, NewEvent, TransactError};

    async fn bill(events: Events, order: Delivered) -> crate::Outcome {
        let invoice = NewEvent::new("invoices", order.payload().to_vec());
        match events.transact([&order], [invoice]).await {
            Ok(_) | Err(TransactError::LeaseLost { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

#[rustfmt::skip]
mod embedded {
    use chronon::client::events::NewEvent;

    async fn open() -> crate::Outcome {
        let node = chronon::embedded::Embedded::open("reminders.data").await?;
        node.events().publish(NewEvent::new("tea", "it is ready")).await?;
        Ok(())
    }
}

#[rustfmt::skip]
fn raft() -> Outcome {
    use chronon::raft::{PartitionReplica, RaftConfig};

    let mut replica = PartitionReplica::new("orders", 0, RaftConfig::default())?;
    let proposal = replica.propose("first order")?;
    assert_eq!(replica.ready()?.committed[0].at, proposal);
    Ok(())
}

#[rustfmt::skip]
mod formats {
    use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};

    #[derive(EncodeDerive, DecodeDerive)]
    #[bincode(crate = "chronon_core::codec::wire")]
    struct Seat {
        row: u16,
    }
}

#[rustfmt::skip]
fn storage_engines<MyStore: chronon_testbed::store::Store + 'static>() -> Outcome {
    use chronon_testbed::store;

    store::Testbed::new::<MyStore>()?.swarm(1..=1000).assert_holds();
    Ok(())
}

#[rustfmt::skip]
mod swarms_in_ci {
    use crate::register::Register;

    fn the_register_survives_faults() {
        let testbed = chronon_testbed::process::Testbed::new::<Register>().unwrap();
        testbed.with_option("no-sync", false).unwrap().swarm(1..=100).assert_holds();
    }
}

#[rustfmt::skip]
mod your_protocol {
    use std::time::Duration;

    use chronon_testbed::checker::{End, Model};
    use chronon_testbed::process::*;

    use crate::register::Register;

    struct Node {
        log: Log,
    }

    struct Entry {
        term: u64,
    }

    struct Tickets;

    impl Process for Node {
        type Message = ();

        fn start(boot: &Boot<'_>) -> Self { unimplemented!() }
        fn step(&mut self, now: Now, input: Input<()>, effects: &mut Effects<()>) {}

        fn started(&mut self, now: Now, effects: &mut Effects<Self::Message>) { unimplemented!() }
        fn deadline(&self) -> Option<Duration> { unimplemented!() }
        fn describe(message: &Self::Message) -> String { unimplemented!() }
        fn role(&self) -> Option<Role> { unimplemented!() }
        fn state(&self) -> String { unimplemented!() }
        fn settled(nodes: &[&Self]) -> Result<(), String> { unimplemented!() }
        fn call(id: u64, draw: &mut Draw) -> Option<Call> { unimplemented!() }
        fn invariants() -> Vec<Invariant<Self>> {
            // `stepped` is the node that has just taken a step.
            vec![Invariant::new("OneHolder", "at most one node holds the lock", |stepped, running| Ok(()))]
        }

        fn configure(settings: &mut Settings) {
            settings.links = Links::Ordered;
            settings.liveness = Liveness::EveryNodeAnswers;
            settings.aimed_faults = true;
            settings.faults.push("io_error");
        }
    }

    impl Node {
        fn append(&mut self, boot: &Boot<'_>, effects: &mut Effects<()>, token: u64) {
            let (log, records) = Log::recover(boot);   // in `start`
            self.log.append(effects, b"term 7");       // in `started` or `step`
            effects.sync(token);
        }
    }

    fn marks(entry: Entry, term: u64) {
        if entry.term != term {
            sometimes("truncates its log");
        }
        let batch_size = if buggify("tiny-batches") { 1 } else { 64 };
    }

    impl Model for Tickets {
        type State = u64;
        type Op = u64;
        fn initial(&self) -> u64 { 0 }
        fn step(&self, last: &u64, ticket: &u64) -> Option<u64> { (ticket > last).then_some(*ticket) }
        fn is_pure(&self, _: &u64) -> bool { false }
    }

    fn check(settings: &mut Settings) {
        settings.check = Some(HistoryCheck::linearizable(Tickets, |operation| match &operation.end {
            End::Ok { value, .. } => value.as_u64().map(Some).ok_or(format!("{value} is no ticket")),
            End::Fail { .. } | End::Unknown => Ok(None),   // these constrain no other ticket
        }));
    }

    fn swarm() -> crate::Outcome {
        Testbed::new::<Register>()?.with_option("no-sync", false)?.swarm(1..=100).assert_holds();
        Ok(())
    }
}
