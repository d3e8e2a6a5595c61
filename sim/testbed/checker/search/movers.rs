//! Prunes the linearizability search: selects the concurrent operations that it must try to order
//! before the operation whose response comes next.

use super::bits::Bits;
use super::timeline::Timeline;
use crate::checker::model::Model;

/// An operation that the search can linearize next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mover {
    /// The open operation in this slot.
    Slot(usize),
    /// A lost operation of this kind.
    Lost(u32),
}

/// A candidate for the next operation.
#[derive(Clone, Debug)]
pub struct Choice<'a, O> {
    /// Its slot or kind.
    pub mover: Mover,
    /// The operation itself.
    pub op: &'a O,
    /// Slots of equal open operations that return earlier.
    pub earlier: Bits,
}

/// All candidates for the next operation.
#[derive(Debug)]
pub struct Choices<'a, O> {
    /// One lost operation of each kind.
    pub lost: Vec<Choice<'a, O>>,
    /// Open operations that will return.
    pub open: Vec<Choice<'a, O>>,
}

/// Returns the state-changing operations whose order matters to `slot`, including `slot` itself, in
/// a state with this `hint`. They come from the open `slots` and the `live` kinds of lost
/// operations.
pub fn choices<'a, M: Model>(
    timeline: &Timeline<'a, M>,
    slots: &[Option<usize>],
    live: &[u32],
    slot: usize,
    hint: u64,
) -> Choices<'a, M::Op> {
    let open =
        |slot: usize| slots[slot].map(|operation| (Mover::Slot(slot), &timeline.operations[operation].op));
    let mut movers: Vec<(Mover, &'a M::Op)> = open(slot).into_iter().collect();
    let mut rest: Vec<(Mover, &'a M::Op)> =
        (0..slots.len()).filter(|other| *other != slot).filter_map(open).collect();
    rest.extend(live.iter().map(|kind| (Mover::Lost(*kind), timeline.kinds.op(*kind))));
    let mut at = 0;
    while at < movers.len() {
        let then = movers[at].1;
        rest.retain(|(mover, first)| {
            let owed = matches!(mover, Mover::Slot(_));
            let matters = timeline.model.matters_before(first, owed, then, hint);
            if matters {
                movers.push((*mover, *first));
            }
            !matters
        });
        at += 1;
    }
    movers.retain(|(_, op)| !timeline.model.is_pure_here(op, hint));
    let deadline = |mover: &Mover| match mover {
        Mover::Slot(slot) => {
            let returned = slots[*slot].and_then(|operation| timeline.operations[operation].returned);
            (returned.unwrap_or(u64::MAX), *slot)
        }
        Mover::Lost(_) => (u64::MAX, usize::MAX),
    };
    let choice = |(mover, op): &(Mover, &'a M::Op)| {
        let mut earlier = Bits::default();
        for (other, twin) in &movers {
            if let Mover::Slot(slot) = other
                && deadline(other) < deadline(mover)
                && twin == op
            {
                earlier.add(*slot);
            }
        }
        Choice { mover: *mover, op: *op, earlier }
    };
    let (lost, open) = movers.iter().map(choice).partition(|choice| matches!(choice.mover, Mover::Lost(_)));
    Choices { lost, open }
}
