//! Chooses the lines of a long timeline that `explain` prints.
//!
//! It shows every fault, the first and last lines, and the lines about the events that the failure
//! names. Of the others it drops the repeats: the lines that differ only in their numbers from several
//! since the last fault. Of the rest it shows the start of the trouble and the end of the run.

use std::fmt;

use chronon_core::collections::sorted::SortedMap;

use super::Told;
use crate::time::WorldTime;

/// Writes the timeline. `trouble` is the time at which the trouble began, and `failure` the text of the
/// run's failure.
pub(super) fn write(
    f: &mut fmt::Formatter<'_>,
    story: &[Told],
    trouble: WorldTime,
    failure: &str,
) -> fmt::Result {
    let is_repeat = repeats(story);
    let is_shown = choose(story, &is_repeat, trouble, failure);
    let mut place = 0;
    for run in is_shown.chunk_by(|one, next| one == next) {
        let places = place..place + run.len();
        place = places.end;
        // A note in place of one line would save nothing.
        if run[0] || run.len() == 1 {
            for Told { at, what, .. } in &story[places] {
                writeln!(f, "{:>14}  {what}", at.to_string())?;
            }
        } else {
            let similar = if is_repeat[places].contains(&false) { "" } else { " similar" };
            writeln!(f, "{:>14}  ({}{similar} omitted; --json has all)", "...", run.len())?;
        }
    }
    Ok(())
}

fn choose(story: &[Told], is_repeat: &[bool], trouble: WorldTime, failure: &str) -> Vec<bool> {
    if story.len() <= WHOLE_MAX {
        return vec![true; story.len()];
    }
    let mut is_shown: Vec<bool> = story.iter().map(|told| told.is_planned).collect();
    let places = || 0..story.len();
    let novel = || places().filter(|place| !is_repeat[*place] && !story[*place].is_planned);
    let events = events_in(failure);
    let named = || places().filter(|place| words(&story[*place].what).any(|word| events.contains(&word)));
    let chosen = (places().take(FIRST).chain(places().rev().take(LAST)))
        .chain(novel().filter(|place| story[*place].at >= trouble).take(TROUBLE))
        .chain(novel().rev().take(NOVEL_LAST))
        .chain(named().take(NAMED).chain(named().rev().take(NAMED)));
    chosen.for_each(|place| is_shown[place] = true);
    is_shown
}

/// Returns for each line whether it is a repeat.
fn repeats(story: &[Told]) -> Vec<bool> {
    let mut seen: SortedMap<String, usize> = SortedMap::new();
    let mut is_repeat = Vec::new();
    for told in story {
        if told.is_planned {
            seen = SortedMap::new();
        }
        let pattern: Vec<&str> = words(&told.what).filter(|word| !has_digit(word)).collect();
        let count = seen.entry(pattern.join(" ")).or_default();
        *count += 1;
        is_repeat.push(*count > ALIKE_MAX);
    }
    is_repeat
}

/// Returns the ids in a failure's text, which follow "event", or "events" and "and".
fn events_in(failure: &str) -> Vec<&str> {
    let words: Vec<&str> = words(failure).collect();
    let mut events = Vec::new();
    for place in 0..words.len() {
        match words[place..] {
            ["events", one, "and", other, ..] => events.extend([one, other]),
            ["event", id, ..] => events.push(id),
            _ => {}
        }
    }
    // A bare number would match every node and op, and a plain word is no id.
    events.retain(|id| has_digit(id) && id.contains(char::is_alphabetic));
    events
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(' ').map(|word| word.trim_matches([',', ';', ':', '(', ')', '"']))
}

fn has_digit(word: &str) -> bool {
    word.contains(|character: char| character.is_ascii_digit())
}

/// A timeline of at most this many lines is printed whole.
const WHOLE_MAX: usize = 68;
/// Number of alike lines after a fault that are no repeats.
const ALIKE_MAX: usize = 3;
/// Numbers of lines that are always shown at the start and at the end.
const FIRST: usize = 8;
const LAST: usize = 6;
/// Numbers of lines, without repeats, that are shown from the start of the trouble and before the end.
const TROUBLE: usize = 20;
const NOVEL_LAST: usize = 50;
/// Number of the first, and of the last, lines about the failure's events that are shown.
const NAMED: usize = 20;
