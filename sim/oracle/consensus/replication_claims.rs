//! Checks that a replica makes its state durable before it sends a message that depends on it:
//! `SendImpliesDurable` (invariant 9), `ViewChangeStable` (invariant 16) and `NoStraddle`
//! (invariant 17).

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{DoViewChange, VsrMessage};
use chronon_core::node::{GroupBeat, Heartbeat};
use chronon_core::types::Hash;

use crate::oracle::decode::journal::HardState;
use crate::oracle::storage::shadow::{Broken, Durable, DurableLog};

/// Summary of the messages that one replica has sent.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct SentMessages {
    /// The replica's last DoViewChange.
    left: Option<DoViewChangeSummary>,
    /// The view of the replica's last acknowledgement, and the highest op acknowledged in that
    /// view.
    acknowledged: (u64, u64),
    pub compared: Compared,
}

/// Number of checks made for each invariant.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::oracle) struct Compared {
    pub send_implies_durable: u64,
    pub view_change_stable: u64,
    pub no_straddle: u64,
    pub faulty_silent: u64,
    pub nack_sound: u64,
    pub rot_not_truncated: u64,
}

/// Summary of a DoViewChange. Each slot, from the commit on, holds an op, its hash and its
/// `present` flag.
#[derive(Clone, Debug)]
struct DoViewChangeSummary {
    view: u64,
    log_view: u64,
    slots: Vec<(u64, Hash, bool)>,
}

/// Checks a message against its sender's durable log. `durable` is `None` if nothing is durable
/// yet.
pub(in crate::oracle) fn judge(
    message: &VsrMessage,
    durable: Option<&DurableLog>,
    sent: &mut SentMessages,
) -> Result<(), Broken> {
    let durable_state = durable.map(DurableLog::durable_state).unwrap_or_default();
    sent.compared.send_implies_durable += 1;
    match message {
        VsrMessage::Prepare { view, entry, .. } => {
            leads(durable_state, view.get(), &format!("Prepare for op {}", entry.op()))
        }
        VsrMessage::StartView { view, .. } => leads(durable_state, view.get(), "StartView"),
        VsrMessage::StartViewChange { view } if view.get() > durable_state.view + 1 => {
            Err(early(&format!("StartViewChange for view {view}"), durable_state))
        }
        VsrMessage::PrepareOk { view, from, to, hash } => {
            sent.still_in(view.get())?;
            leads(durable_state, view.get(), "PrepareOk")?;
            sent.acknowledge(view.get(), to.get());
            holds(durable, from.get(), to.get(), *hash, &mut sent.compared)
        }
        VsrMessage::DoViewChange(message) => {
            check_view_change(message, durable_state, durable, &mut sent.compared)?;
            sent.leave(message, durable)
        }
        VsrMessage::Entries { log_view, .. } if log_view.get() > durable_state.log_view => {
            Err(early(&format!("Entries with log view {log_view}"), durable_state))
        }
        // A primary sends this while it is still normal in the view that it gives up.
        VsrMessage::HandOver { view }
            if durable_state.view >= view.get() || durable_state.view != durable_state.log_view =>
        {
            Err(early(&format!("HandOver for view {view}"), durable_state))
        }
        VsrMessage::ConfirmView { view, .. } => leads(durable_state, view.get(), "ConfirmView"),
        VsrMessage::ViewConfirmed { view, .. } if view.get() > durable_state.view => {
            Err(early(&format!("ViewConfirmed for view {view}"), durable_state))
        }
        VsrMessage::ViewConfirmed { view, .. } => sent.still_in(view.get()),
        VsrMessage::StartViewChange { .. }
        | VsrMessage::HandOver { .. }
        | VsrMessage::Covered { .. }
        | VsrMessage::Entries { .. }
        | VsrMessage::RequestReadIndex { .. }
        | VsrMessage::ReadIndex { .. }
        | VsrMessage::RequestEntries { .. } => Ok(()),
    }
}

/// Checks that the term and the entries that a Raft message claims are durable. An acknowledgement
/// covers the whole log, of which the ops up to `checked` are skipped.
pub(in crate::oracle) fn judge_raft(
    message: &RaftMessage,
    durable: Option<&DurableLog>,
    checked: u64,
    sent: &mut SentMessages,
) -> Result<(), Broken> {
    let durable_state = durable.map(DurableLog::durable_state).unwrap_or_default();
    let term = message.term().get();
    sent.compared.send_implies_durable += 1;
    match message {
        RaftMessage::PreVoteReply { granted, .. } if *granted || term <= durable_state.view => Ok(()),
        RaftMessage::PreVote { .. } => leads(durable_state, term.saturating_sub(1), "PreVote"),
        RaftMessage::AppendAccepted { op, hash, .. } => {
            leads(durable_state, term, "AppendAccepted")?;
            sent.acknowledge(term, op.get());
            holds(durable, op.get().min(checked + 1), op.get(), *hash, &mut sent.compared)
        }
        _ => leads(durable_state, term, "a Raft message"),
    }
}

/// Checks the part of a heartbeat that describes one group.
pub(in crate::oracle) fn check_heartbeat(
    beat: &GroupBeat,
    durable: Option<&DurableLog>,
) -> Result<(), Broken> {
    if !beat.leads {
        return Ok(());
    }
    leads(
        durable.map(DurableLog::durable_state).unwrap_or_default(),
        beat.view.get(),
        "a heartbeat as primary",
    )
}

/// Returns the groups that the sender of a heartbeat claims to lead.
pub(in crate::oracle) fn led(beat: &Heartbeat) -> impl Iterator<Item = &GroupBeat> {
    beat.groups.iter().filter(|group| group.leads)
}

/// Checks a message that requires normal status in `view`: the durable view and log view must both
/// equal `view`.
#[track_caller]
fn leads(durable_state: HardState, view: u64, message: &str) -> Result<(), Broken> {
    if durable_state == (HardState { view, log_view: view }) {
        return Ok(());
    }
    Err(early(&format!("{message} in view {view}"), durable_state))
}

#[track_caller]
fn early(message: &str, durable_state: HardState) -> Broken {
    Broken::new(
        "SendImpliesDurable",
        format!(
            "expected the hard state to be durable before the replica sent {message}, but its disk holds \
             {durable_state}"
        ),
    )
}

/// Checks that the entries `from..=to` of the log that ends in `hash` are durable.
fn holds(
    durable: Option<&DurableLog>,
    from: u64,
    to: u64,
    hash: Hash,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let mut wanted = hash;
    let mut op = to;
    while op >= from.max(1) {
        let entry = durable.and_then(|log| log.entry(op)).filter(|entry| entry.hash == wanted);
        let Some(entry) = entry else {
            let what = format!(
                "expected ops {from} to {to} to be durable before their acknowledgement, but op {op} \
                 ({wanted:?}) is not"
            );
            return Err(Broken::new("SendImpliesDurable", what));
        };
        if entry.may_be_faulty() {
            compared.faulty_silent += 1;
            if entry.is_faulty() {
                let what = format!(
                    "expected ops {from} to {to} to be intact before their acknowledgement, but op {op} is \
                     corrupt and has not been repaired"
                );
                return Err(Broken::new("FaultySilent", what));
            }
        }
        wanted = entry.parent;
        op -= 1;
    }
    Ok(())
}

fn check_view_change(
    message: &DoViewChange,
    durable_state: HardState,
    durable: Option<&DurableLog>,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let claimed = HardState { view: message.view.get(), log_view: message.log_view.get() };
    if durable_state != claimed {
        return Err(early(&format!("DoViewChange for {claimed}"), durable_state));
    }
    for slot in message.suffix.iter().filter(|slot| slot.header.op().get() > 0) {
        let op = slot.header.op().get();
        let hash = slot.header.hash();
        let entry = durable.and_then(|log| log.entry(op)).filter(|entry| entry.hash == hash);
        if let Some(entry) = entry.filter(|entry| entry.may_be_faulty()) {
            check_corrupt_entry(message, op, (slot.present, slot.nack), entry, compared)?;
        }
        if slot.present && entry.is_none() {
            let what = format!(
                "expected a DoViewChange to report only durable entries as present, but the one for view \
                 {} includes op {op} ({hash:?}), which is not durable",
                message.view
            );
            return Err(Broken::new("SendImpliesDurable", what));
        }
    }
    Ok(())
}

/// Checks how a DoViewChange reports an entry that was durable and may now be corrupt.
fn check_corrupt_entry(
    message: &DoViewChange,
    op: u64,
    (present, nack): (bool, bool),
    entry: &Durable,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let says = |what: &str| {
        format!(
            "expected a corrupt entry to be reported as neither present nor absent (nacked), but the \
             DoViewChange for view {} reports corrupt op {op} as {what}",
            message.view
        )
    };
    compared.faulty_silent += 1;
    compared.nack_sound += 1;
    if present && entry.is_faulty() {
        return Err(Broken::new("FaultySilent", says("present")));
    }
    if nack { Err(Broken::new("NackSound", says("nacked"))) } else { Ok(()) }
}

impl SentMessages {
    /// Starts anew for another replica on the same node.
    pub(in crate::oracle) fn forget(&mut self) {
        *self = Self { compared: self.compared, ..Self::default() };
    }

    /// Checks that the replica has sent no DoViewChange for a view after `view`.
    fn still_in(&mut self, view: u64) -> Result<(), Broken> {
        self.compared.no_straddle += 1;
        match &self.left {
            Some(left) if left.view > view => {
                let what = format!(
                    "expected no acknowledgement in view {view} after a DoViewChange for view {}, but \
                     the replica sent one",
                    left.view
                );
                Err(Broken::new("NoStraddle", what))
            }
            _ => Ok(()),
        }
    }

    fn acknowledge(&mut self, view: u64, to: u64) {
        let (before, highest) = self.acknowledged;
        self.acknowledged = if view > before { (view, to) } else { (view, highest.max(to)) };
    }

    /// Records that a Raft replica dropped the entries after `op`, which a later term has replaced.
    pub(in crate::oracle) fn withdraw_above(&mut self, op: u64) {
        self.acknowledged.1 = self.acknowledged.1.min(op);
    }

    /// Checks that a booted process, whose log ends at `head`, still holds every op that it
    /// acknowledged in its last durable view (36). A log never shrinks within a view.
    pub(in crate::oracle) fn check_boot(
        &mut self,
        durable_state: HardState,
        head: u64,
    ) -> Result<(), Broken> {
        let (view, to) = self.acknowledged;
        if durable_state != (HardState { view, log_view: view }) {
            return Ok(());
        }
        self.compared.rot_not_truncated += 1;
        if head >= to {
            return Ok(());
        }
        let what = format!(
            "expected the log to still hold op {to}, which was acknowledged in view {view}, but after a \
             restart it ends at op {head}"
        );
        Err(Broken::new("RotNotTruncated", what))
    }

    /// Checks that all DoViewChange messages for one view carry the same headers, and that an entry
    /// reported as present stays present.
    fn leave(&mut self, message: &DoViewChange, durable: Option<&DurableLog>) -> Result<(), Broken> {
        let slots =
            message.suffix.iter().map(|slot| (slot.header.op().get(), slot.header.hash(), slot.present));
        let view = message.view.get();
        let log_view = message.log_view.get();
        let now = DoViewChangeSummary { view, log_view, slots: slots.collect() };
        let Some(before) = self.left.replace(now.clone()) else { return Ok(()) };
        if before.view != now.view {
            return if before.view < now.view {
                Ok(())
            } else {
                let what = format!(
                    "expected views to increase, but the replica sent a DoViewChange for view {} after \
                     one for view {}",
                    now.view, before.view
                );
                Err(Broken::new("NoStraddle", what))
            };
        }
        self.compared.view_change_stable += 1;
        let unstable = |what: String| {
            Err(Broken::new(
                "ViewChangeStable",
                format!("expected all DoViewChange messages for view {} to agree, but {what}", now.view),
            ))
        };
        if before.log_view != now.log_view {
            return unstable(format!(
                "one message has log view {} and the next has log view {}",
                before.log_view, now.log_view
            ));
        }
        let headers = |left: &DoViewChangeSummary| -> Vec<(u64, Hash)> {
            left.slots.iter().map(|slot| (slot.0, slot.1)).collect()
        };
        if headers(&before) != headers(&now) {
            let same = headers(&before).into_iter().zip(headers(&now)).take_while(|(a, b)| a == b).count();
            let op = now.slots.get(same).or(before.slots.get(same)).map_or(0, |slot| slot.0);
            return unstable(format!("their log entry headers differ from op {op} on"));
        }
        let faulty = |op| durable.and_then(|log| log.entry(op)).is_some_and(Durable::may_be_faulty);
        let mut slots = before.slots.iter().zip(&now.slots);
        let gone = slots.find(|(then, now)| then.2 && !now.2 && !faulty(now.0));
        if let Some(((op, hash, _), _)) = gone {
            return unstable(format!("op {op} ({hash:?}) is present in one message and missing in the next"));
        }
        Ok(())
    }
}
