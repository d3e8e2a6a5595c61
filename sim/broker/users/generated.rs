//! Connects the generator to the brokers.

use chronon_broker::api::{CallId, Item, Refused, Response};

use super::super::generator::{Generator, Moment, Planned};
use super::calls::{Caller, Turn};

pub(super) fn tick(generator: &mut Generator, turn: &mut Turn<'_>) {
    let moment = Moment {
        now: turn.now,
        wall_ms: turn.wall_ms,
        is_healed: turn.is_healed,
        is_steady: turn.model.is_steady(),
        draw: turn.draw,
        logs: turn.model.logs(),
    };
    for planned in generator.tick(moment) {
        call(generator, planned, turn);
    }
}

pub(super) fn ended(
    generator: &mut Generator,
    id: CallId,
    items: Vec<Item>,
    result: &Result<Response, Refused>,
    turn: &mut Turn<'_>,
) {
    if let Some(next) = generator.ended(turn.now, id, items, result) {
        call(generator, next, turn);
    }
}

fn call(generator: &mut Generator, planned: Planned, turn: &mut Turn<'_>) {
    let machine = turn.serving_machine(planned.machine);
    let caller = (Caller::Generator, planned.credential.clone());
    turn.call_with(machine, caller, planned.request.clone(), planned.patience_ns);
    generator.called(turn.calls.last(), machine, planned);
}
