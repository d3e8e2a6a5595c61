//! The options of a schedule as it is stored: they narrow its rule's instants, and delay them.
//!
//! All times are milliseconds since the Unix epoch.

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{CLOCK_JUMP_MAX, Hash};
use chronon_db::events::{EarlyDue, EventData, Rule, ScheduleTerms};

use super::{instants, label};
use crate::api::{CatchUp, Field, Refused, ScheduleOptions};
use crate::format;
use crate::io::Zone;
use crate::report::Skipped;
use crate::units::{signed, u64_of, usize_of};

/// The declared options, and the period that they came to when they were declared.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Terms {
    pub options: ScheduleOptions,
    from_ms: Option<i64>,
    to_ms: Option<i64>,
    /// The occurrence whose jitter an edit has cut short.
    pub early_due: Option<EarlyDue>,
    /// The instant from which an interval counts, unless counting from 1970 gives the same. Schedules that were
    /// declared before schema 4 have none, whatever their start.
    anchor_ms: Option<i64>,
}

/// A rule with its zone and terms.
#[derive(Clone, Copy)]
pub(crate) struct Series<'a> {
    pub topic: &'a str,
    pub name: &'a str,
    pub rule: &'a Rule,
    pub zone: &'a Zone,
    pub terms: Terms,
}

impl Terms {
    /// Validates the options of a schedule that is declared at `now_ms`, and fixes its period. `earlier` has
    /// its terms so far, if its rule stays the same.
    pub(crate) fn resolve(
        earlier: Option<Self>,
        options: ScheduleOptions,
        rule: &Rule,
        zone: &Zone,
        now_ms: i64,
    ) -> Result<Self, Refused> {
        let refuse = |field, why| Err(Refused::invalid_field(field, why));
        let ScheduleOptions { start_ms, end_ms, count, jitter_ms, catch_up, grace_ms } = options;
        if options == ScheduleOptions::default() {
            return Ok(Self::default());
        }
        if let Some(at) = start_ms.into_iter().chain(end_ms).find(|at| !(1..=TIME_MS_MAX).contains(at)) {
            let field = if start_ms == Some(at) { Field::Start } else { Field::End };
            return refuse(
                field,
                format!("a schedule's start and end must lie between 1970 and 2500, but one is {at} ms"),
            );
        }
        if let Some(count) = count.filter(|count| !(1..=COUNT_MAX).contains(count)) {
            return refuse(
                Field::Count,
                format!("count is {count}: it must be 1 to {COUNT_MAX}; give an end for more"),
            );
        }
        if grace_ms.is_some() && catch_up == CatchUp::All {
            return refuse(
                Field::Grace,
                "a grace period needs the catch-up policy latest or skip".to_owned(),
            );
        }
        if let Some(ms) = grace_ms.filter(|ms| !(GRACE_MS_MIN..=SPAN_MS_MAX).contains(ms)) {
            return refuse(
                Field::Grace,
                format!("the grace period is {ms} ms: it must be 1 second to 365 days"),
            );
        }
        let after_ms = start_ms.map_or(now_ms, |at| now_ms.max(at - 1));
        let counted = count.map_or(0, usize_of);
        let anchor_ms = match (rule, earlier) {
            // An edit of other options does not move the instants.
            (_, Some(earlier)) if earlier.options.start_ms == start_ms => earlier.anchor_ms,
            (Rule::Every { ms }, _) => {
                start_ms.filter(|start_ms| !start_ms.unsigned_abs().is_multiple_of(*ms))
            }
            (Rule::Cron { .. }, _) => None,
        };
        let ahead = anchored_instants(rule, zone, anchor_ms, after_ms, GAPS_COMPARED.max(counted + 1))
            .map_err(Refused::invalid)?;
        if ahead.first().is_none_or(|first| end_ms.is_some_and(|end| *first > end)) {
            let field = if end_ms.is_some() { Field::End } else { Field::Start };
            return refuse(
                field,
                format!(
                    "the schedule never fires: its rule names no time after {} and up to its end",
                    label(after_ms)
                ),
            );
        }
        let gaps = ahead.windows(2).map(|pair| pair[1].abs_diff(pair[0]));
        let gap_ms = gaps.min().unwrap_or(SPAN_MS_MAX).min(SPAN_MS_MAX);
        if jitter_ms >= gap_ms {
            return refuse(
                Field::Jitter,
                format!(
                    "the jitter is {jitter_ms} ms: it must be less than {gap_ms} ms, so that the occurrences keep their order"
                ),
            );
        }
        // The period ends between two instants, so that a new zone table does not change the count.
        let counted_to =
            counted.checked_sub(1).and_then(|last| Some(ahead.get(last)?.midpoint(*ahead.get(counted)?)));
        let from_ms = if count.is_some() { Some(after_ms + 1) } else { start_ms };
        Ok(Self {
            options,
            from_ms,
            to_ms: end_ms.into_iter().chain(counted_to).min(),
            early_due: None,
            anchor_ms,
        })
    }

    /// Returns the terms under which the rule has all its instants, without a period or jitter.
    pub(crate) fn unbounded(self) -> Self {
        Self { anchor_ms: self.anchor_ms, ..Self::default() }
    }

    /// Returns the time after which the count began, if a declaration with `options` continues it.
    pub(crate) fn counted_after(&self, options: &ScheduleOptions) -> Option<i64> {
        let is_same = (options.start_ms, options.count) == (self.options.start_ms, self.options.count);
        self.from_ms.filter(|_| is_same && options.count.is_some()).map(|from_ms| from_ms - 1)
    }

    /// Keeps the end of the count that these terms continue. A reset of the time may have shortened it.
    pub(crate) fn continuing(self, before: Self) -> Self {
        let Some(counted_to) = before.to_ms.filter(|to_ms| Some(*to_ms) != before.options.end_ms) else {
            return self;
        };
        Self { to_ms: Some(self.options.end_ms.map_or(counted_to, |end_ms| end_ms.min(counted_to))), ..self }
    }

    /// Returns true if the count began at a time of the log that has since been set back.
    pub(crate) fn counts_from_wrong_time(&self, now_ms: i64) -> bool {
        let jump_ms = signed(CLOCK_JUMP_MAX.as_nanos() / 1_000_000);
        let is_log_time = |from_ms: i64| self.options.start_ms.is_none_or(|start_ms| start_ms < from_ms);
        self.options.count.is_some()
            && self.from_ms.is_some_and(|from_ms| is_log_time(from_ms) && from_ms - 1 > now_ms + jump_ms)
    }

    /// Reads the terms from a schedule's template.
    pub(crate) fn of(template: &EventData) -> Result<Self, String> {
        if let Some(text) = format::unreadable_terms(template) {
            return Err(format!("this node cannot read the schedule's options {text:.200}"));
        }
        let stored = template.fields.as_ref().and_then(|fields| fields.schedule_terms);
        let ScheduleTerms { options, from_ms, to_ms } = stored.unwrap_or_default();
        let anchor_ms = template.fields.as_ref().and_then(|fields| fields.schedule_anchor_ms);
        // A backup or a client of the native protocol may have written them.
        let earliest_ms = [options.start_ms, options.end_ms, from_ms, to_ms].into_iter().flatten().min();
        let longest_ms = options.jitter_ms.max(options.grace_ms.unwrap_or(0));
        if earliest_ms.is_some_and(|ms| ms <= 0) || longest_ms > SPAN_MS_MAX {
            return Err("the schedule's options have a time before 1970 or a span above 365 days".to_owned());
        }
        let early_due = template.fields.as_ref().and_then(|fields| fields.schedule_early_due);
        Ok(Self { options, from_ms, to_ms, early_due, anchor_ms })
    }

    /// Returns the template with these terms.
    pub(crate) fn stored_in(self, mut template: EventData) -> EventData {
        let Self { options, from_ms, to_ms, early_due, anchor_ms } = self;
        if self != Self::default() {
            template.fields_mut().schedule_terms = Some(ScheduleTerms { options, from_ms, to_ms });
            template.fields_mut().schedule_early_due = early_due;
            template.fields_mut().schedule_anchor_ms = anchor_ms;
        }
        template
    }

    pub(crate) fn grace_ms(&self) -> i64 {
        signed(self.options.grace_ms.unwrap_or(GRACE_MS_DEFAULT))
    }

    /// Returns the due time of an occurrence. Every node computes the same.
    pub(crate) fn due_ms(&self, (topic, name): (&str, &str), at_ms: i64) -> i64 {
        if self.options.jitter_ms == 0 {
            return at_ms;
        }
        let hash = Hash::of_pieces(&[topic.as_bytes(), b"\0", name.as_bytes(), &at_ms.to_le_bytes()]);
        let number = hash.as_bytes().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        let jittered_ms = at_ms.saturating_add(signed(number % (self.options.jitter_ms + 1)));
        // A backup may have any value.
        let early_due = self.early_due.filter(|early| early.at_ms == at_ms);
        early_due.map_or(jittered_ms, |early| early.due_ms.clamp(at_ms, jittered_ms))
    }
}

impl Series<'_> {
    /// Like [`instants`], within the schedule's period.
    pub(crate) fn instants(&self, after_ms: i64, count: usize) -> Result<Vec<i64>, String> {
        let after_ms = self.terms.from_ms.map_or(after_ms, |from| after_ms.max(from - 1));
        let mut all = anchored_instants(self.rule, self.zone, self.terms.anchor_ms, after_ms, count)?;
        all.retain(|at| self.terms.to_ms.is_none_or(|to| *at <= to));
        Ok(all)
    }

    /// Returns the last `count` instants up to `to_ms`, in ascending order. Rules only run forward, so this bisects for
    /// the earliest time that no more than `count` of them follow.
    pub(crate) fn last_instants(&self, to_ms: i64, count: usize) -> Result<Vec<i64>, String> {
        let following = |after_ms: i64| {
            let mut found = self.instants(after_ms, count + 1)?;
            found.retain(|at| *at <= to_ms);
            Ok::<_, String>(found)
        };
        let mut range = 0..to_ms;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            range =
                if following(middle)?.len() > count { middle + 1..range.end } else { range.start..middle };
        }
        following(range.start)
    }

    /// Returns all instants of a schedule with a count.
    pub(crate) fn counted_instants(&self) -> Result<Vec<i64>, String> {
        self.instants(0, self.terms.options.count.map_or(0, usize_of))
    }

    /// Returns terms under which the rest of the count follows `now_ms`. `spent` has the instants that have counted,
    /// in ascending order. Their ids keep them from firing again, so the period reaches past them.
    pub(crate) fn recounted(&self, spent: &[i64], now_ms: i64) -> Result<Terms, String> {
        let options = self.terms.options;
        let count = options.count.map_or(0, usize_of);
        let after_ms = options.start_ms.map_or(now_ms, |start_ms| now_ms.max(start_ms - 1));
        let ahead = anchored_instants(self.rule, self.zone, self.terms.anchor_ms, after_ms, count + 1)?;
        let mut unspent = (0..ahead.len()).filter(|index| spent.binary_search(&ahead[*index]).is_err());
        let counted_to = match (count - spent.len()).checked_sub(1) {
            None => Some(after_ms),
            Some(last) => {
                unspent.nth(last).and_then(|index| Some(ahead[index].midpoint(*ahead.get(index + 1)?)))
            }
        };
        Ok(Terms {
            from_ms: Some(after_ms + 1),
            to_ms: options.end_ms.into_iter().chain(counted_to).min(),
            ..self.terms
        })
    }

    /// Returns the due time of one of its instants.
    pub(crate) fn due_ms(&self, at_ms: i64) -> i64 {
        self.terms.due_ms((self.topic, self.name), at_ms)
    }

    /// Returns up to `count` occurrences that are due after `after_ms`, each as its instant and its
    /// due time. Fewer mean that the schedule ends.
    pub(crate) fn due_after(&self, after_ms: i64, count: usize) -> Result<Vec<(i64, i64)>, String> {
        let mut found = Vec::new();
        let mut from_ms = after_ms - signed(self.terms.options.jitter_ms);
        while found.len() < count {
            let instants = self.instants(from_ms, count - found.len())?;
            let Some(last) = instants.last() else { break };
            from_ms = *last;
            let dues = instants.iter().map(|at| (*at, self.due_ms(*at)));
            found.extend(dues.filter(|(_, due_ms)| *due_ms > after_ms));
        }
        found.order_by_key(|(_, due_ms)| *due_ms);
        Ok(found)
    }

    /// Describes the occurrences that are due after `after_ms` and up to `to_ms`, if there are any.
    pub(crate) fn skipped(&self, after_ms: i64, to_ms: i64) -> Result<Option<Skipped>, String> {
        let next = |after_ms| {
            Ok::<_, String>(self.due_after(after_ms, 1)?.pop().filter(|(_, due_ms)| *due_ms <= to_ms))
        };
        let Some((first, mut last_due_ms)) = next(after_ms)? else { return Ok(None) };
        let mut skipped = Skipped { count: 1, has_more: false, from: label(first), to: label(to_ms) };
        // Doubling the step keeps the work in proportion to the count.
        while skipped.count < SKIPPED_COUNTED_MAX {
            let mut further = self.due_after(last_due_ms, usize_of(skipped.count))?;
            further.retain(|(_, due_ms)| *due_ms <= to_ms);
            let Some((_, due_ms)) = further.last() else { break };
            last_due_ms = *due_ms;
            skipped.count += u64_of(further.len());
        }
        skipped.has_more = next(last_due_ms)?.is_some();
        Ok(Some(skipped))
    }
}

/// Like [`instants`], but an interval counts from `anchor_ms`.
fn anchored_instants(
    rule: &Rule,
    zone: &Zone,
    anchor_ms: Option<i64>,
    after_ms: i64,
    count: usize,
) -> Result<Vec<i64>, String> {
    let shift_ms = match (rule, anchor_ms) {
        (Rule::Every { ms }, Some(anchor_ms)) => anchor_ms.rem_euclid(signed(*ms).max(1)),
        (Rule::Every { .. }, None) | (Rule::Cron { .. }, _) => 0,
    };
    let unshifted = instants(rule, zone, after_ms.saturating_sub(shift_ms), count)?;
    Ok(unshifted.into_iter().map_while(|at| at.checked_add(shift_ms)).collect())
}

/// Removes the terms and the owner from a template.
pub(crate) fn without_terms(mut template: EventData) -> EventData {
    template.take_field(|fields| &mut fields.schedule_terms);
    template.take_field(|fields| &mut fields.schedule_early_due);
    template.take_field(|fields| &mut fields.schedule_anchor_ms);
    template.take_field(|fields| &mut fields.schedule_owner);
    crate::format::remove_unreadable_terms(&mut template);
    template
}

/// A declaration evaluates this many instants.
const COUNT_MAX: u32 = 10_000;
/// The instants whose distances limit the jitter.
const GAPS_COMPARED: usize = 64;
/// Counting evaluates each occurrence, and every schedule may have missed this many.
const SKIPPED_COUNTED_MAX: u64 = 2048;
const GRACE_MS_DEFAULT: u64 = 60_000;
const GRACE_MS_MIN: u64 = 1000;
const SPAN_MS_MAX: u64 = 365 * 24 * 3_600_000;
/// The start of the year 2500.
const TIME_MS_MAX: i64 = 16_725_225_600_000;
