//! `EventService.Replay`, which streams a topic's retained events.

use chronon_db::events::KeptFrom;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tonic::Status;

use super::{Answers, Api, answers, status};
use crate::shared::convert::{self, at_ms, signed};
use crate::shared::timestamps::{check_millis, now_ms};
use chronon_broker::api::{Coverage, Item, Refused, Replay};
use chronon_wire::proto::cronos_db::{ReplayEvent, ReplayRequest};

impl Api {
    pub(super) async fn begin_replay(&self, wanted: ReplayRequest) -> Result<Answers<ReplayEvent>, Status> {
        let wanted = if self.0.config.policy.numbers_from_zero { as_chronosdb_reads(wanted) } else { wanted };
        let replay = decode(wanted, now_ms(), Self::coverage()).map_err(|error| status(&error))?;
        let pages = answers(self.open(replay).await?, |item| {
            let Item::Replayed(events) = item else { return None };
            Some(stream::iter(events).map(|(seq, event)| {
                Ok(ReplayEvent { event: Some(convert::event(event)), replay_offset: signed(seq) })
            }))
        });
        Ok(pages.try_flatten().boxed())
    }
}

/// Drops the parts of a time-range replay that ChronosDB ignores and its Go client fills in unasked:
/// an unset offset range becomes a count of 1, and "no offset" is -1.
fn as_chronosdb_reads(mut wanted: ReplayRequest) -> ReplayRequest {
    if wanted.partition_id >= 0 && (wanted.start_ts > 0 || wanted.end_ts > 0) {
        wanted.start_offset = wanted.start_offset.max(0);
        if wanted.count == 1 {
            wanted.count = 0;
        }
    }
    wanted
}

fn decode(wanted: ReplayRequest, now_ms: i64, coverage: Coverage) -> Result<Replay, Refused> {
    let invalid = |why: String| Err(Refused::invalid(why));
    let ReplayRequest { topic, partition_id, start_ts, end_ts, start_offset, count, speed, .. } = wanted;
    for (what, value) in
        [("start_ts", start_ts), ("end_ts", end_ts), ("start_offset", start_offset), ("count", count)]
    {
        if value < 0 {
            return invalid(format!("{what} is {value}: it must not be negative"));
        }
    }
    check_millis("start_ts", start_ts, now_ms)?;
    check_millis("end_ts", end_ts, now_ms)?;
    if start_ts > 0 && start_offset > 0 {
        return invalid("set either start_ts or start_offset, not both".to_owned());
    }
    if end_ts > 0 && end_ts < start_ts {
        return invalid(format!("end_ts {end_ts} is before start_ts {start_ts}"));
    }
    if !(0.0..=SPEED_MAX).contains(&speed) {
        return invalid(format!(
            "speed is {speed}: it must be a factor up to {SPEED_MAX}, or 0 for no limit"
        ));
    }
    let from = if start_ts > 0 {
        KeptFrom::Time(at_ms(start_ts))
    } else {
        KeptFrom::Seq(u64::try_from(start_offset).unwrap_or_default())
    };
    // Include all of the last millisecond.
    let until = (end_ts > 0).then(|| at_ms(end_ts.saturating_add(1)));
    let count = u64::try_from(count).ok().filter(|count| *count > 0).unwrap_or(u64::MAX);
    // The cast saturates.
    let nanos_per_second = if speed > 0.0 { (1e9 / speed) as u64 } else { 0 };
    Ok(Replay { topic, partition_id, from, until, count, nanos_per_second, coverage })
}

/// The largest speed factor. Anything faster would be the same as no limit.
const SPEED_MAX: f64 = 1e9;

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn an_invalid_replay_is_refused_with_the_reason() {
        let refused = [
            (ReplayRequest { start_ts: NOW_MS / 1000, ..ReplayRequest::default() }, "like seconds"),
            (ReplayRequest { end_ts: NOW_MS * 1000, ..ReplayRequest::default() }, "like microseconds"),
            (ReplayRequest { start_ts: -1, ..ReplayRequest::default() }, "start_ts"),
            (ReplayRequest { count: -5, ..ReplayRequest::default() }, "count"),
            (ReplayRequest { start_ts: 9, end_ts: 8, ..ReplayRequest::default() }, "end_ts"),
            (ReplayRequest { start_ts: 9, start_offset: 8, ..ReplayRequest::default() }, "start_offset"),
            (ReplayRequest { speed: -1.0, ..ReplayRequest::default() }, "speed"),
            (ReplayRequest { speed: f64::NAN, ..ReplayRequest::default() }, "speed"),
        ];
        for (wanted, names) in refused {
            let why = decode(wanted, NOW_MS, Coverage::Safe).expect_err("it makes no sense").to_string();
            assert!(why.contains(names), "{why}");
        }
        let all = decode(ReplayRequest::default(), NOW_MS, Coverage::Safe).expect("everything");
        assert_eq!((all.from, all.until, all.count), (KeptFrom::Seq(0), None, u64::MAX));
    }
}
