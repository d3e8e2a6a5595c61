//! Replays all files of a recording in the order of their wall clocks, up to the first failure.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{Now, Wall};

use super::files::Recording;
use super::player::{End, FileReport, Mismatch, Player};
use super::step::{Event, Step};
use crate::run::{ALL_HELD, NOT_DETERMINISTIC, NOTHING_COMPARED, STOPPED, WRONG_USAGE};

/// The result of a replay.
#[derive(Debug)]
pub(crate) struct Report {
    /// One report for each file of the recording.
    pub(crate) files: Vec<FileReport>,
    pub(crate) failure: Option<Failure>,
    /// The time of the last step since the first start, in nanoseconds.
    pub(crate) end_ns: u64,
}

/// The first step that diverged or panicked. It is the last step of the replay.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The position of its file in the recording.
    pub(crate) index: usize,
    /// Its number in that file, from 1.
    pub(crate) number: u64,
    pub(crate) step: Step,
    mismatch: Mismatch,
}

/// Replays `recording`, and shows each step to `watch`.
pub(crate) fn replay<A: ChrApplication>(
    recording: &Recording,
    application: &A,
    watch: &mut dyn FnMut(&Event<'_>),
) -> Report {
    let files = vec![FileReport::default(); recording.files.len()];
    let mut report = Report { files, failure: None, end_ns: 0 };
    let since_epoch = |wall: Wall| wall.as_nanos().saturating_sub(recording.epoch_ns());
    // The next input of each open file, by time and file. A file is opened when its start is due.
    let mut open: SortedMap<(u64, usize), Pending<'_, A>> = SortedMap::new();
    let mut unopened = recording.files.iter().enumerate().peekable();
    while report.failure.is_none() {
        let next_at = open.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
        let due = unopened.next_if(|(_, file)| since_epoch(file.origin.started) <= next_at);
        let (index, at, mut player) = if let Some((index, file)) = due {
            match Player::open(file, application) {
                Ok(player) => (index, since_epoch(file.origin.started), Box::new(player)),
                Err(reason) => {
                    report.files[index].end = End::Unreadable(reason);
                    continue;
                }
            }
        } else if let Some(((at, index), (mut player, now, mut step))) = open.pop_first() {
            let mismatch = player.run(now, &mut step);
            let file = player.file;
            let number = player.report.steps;
            watch(&Event { file, index, at, number, step: &step, status: &|| player.status() });
            report.end_ns = at;
            report.failure = mismatch.map(|mismatch| Failure { index, number, step, mismatch });
            (index, at, player)
        } else {
            break;
        };
        match report.failure.is_none().then(|| player.next_input()).flatten() {
            // A wall clock may jump back, but the steps of a file keep their order.
            Some((now, step)) => {
                drop(open.insert((at.max(since_epoch(now.wall)), index), (player, now, step)))
            }
            None => report.files[index] = player.finish(),
        }
    }
    for ((_, index), (player, ..)) in open {
        report.files[index] = player.finish();
    }
    report
}

impl Report {
    pub(crate) fn steps(&self) -> u64 {
        self.files.iter().map(|file| file.steps).sum()
    }

    pub(crate) fn matched(&self) -> u64 {
        self.files.iter().map(|file| file.matched).sum()
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self.failure.as_ref().map(|failure| &failure.mismatch) {
            Some(Mismatch::RecordedPanic(_)) => STOPPED,
            Some(Mismatch::Effects { .. } | Mismatch::NewPanic(_)) => NOT_DETERMINISTIC,
            None if self.files.iter().any(|file| matches!(file.end, End::Unreadable(_))) => WRONG_USAGE,
            None if self.matched() == 0 => NOTHING_COMPARED,
            None => ALL_HELD,
        }
    }

    /// Returns the result in a few words.
    pub(crate) fn verdict(&self) -> &'static str {
        match self.exit_code() {
            ALL_HELD => "every effect matches the recording",
            NOT_DETERMINISTIC => "the replay differs from the recording",
            STOPPED => "the replay panics where the recording ends",
            NOTHING_COMPARED => "the recording has no complete step",
            _ => "the effects match, but part of the recording is unreadable",
        }
    }
}

impl Failure {
    pub(crate) fn word(&self) -> &'static str {
        match self.mismatch {
            Mismatch::Effects { .. } | Mismatch::NewPanic(_) => "diverged",
            Mismatch::RecordedPanic(_) => "panic",
        }
    }

    pub(crate) fn sentence(&self) -> String {
        let number = self.number;
        match &self.mismatch {
            Mismatch::Effects { recorded, replayed } => format!(
                "step {number} has other effects than recorded: digest {replayed:016x} instead of {recorded:016x}"
            ),
            Mismatch::NewPanic(message) => format!("step {number} finished when recorded, but now {message}"),
            Mismatch::RecordedPanic(message) => format!("step {number}, the last recorded one, {message}"),
        }
    }
}

/// An open file, with its next input and the time of that input.
type Pending<'a, A> = (Box<Player<'a, A>>, Now, Step);
