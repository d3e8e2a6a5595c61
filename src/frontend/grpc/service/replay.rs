//! Replays a topic's retained events in the order in which they became ready, without affecting
//! consumer groups.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_core::events::{EventsQuery, EventsView, KeptFrom, KeptView};
use chronon_core::types::Timestamp;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::Api;
use super::convert::{self, at_ms, signed};
use crate::grpc::timestamps::check_millis;
use chronon_gateway::clock::now_ms;
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::cronos_db::{ReplayEvent, ReplayRequest};

/// The range and speed of a replay.
#[derive(Clone, Copy, Debug)]
struct Range {
    from: KeptFrom,
    /// The exclusive upper bound on the ready time.
    until: Option<Timestamp>,
    count: u64,
    /// The speed relative to the original timing; `None` means as fast as possible.
    speed: Option<f64>,
}

/// The read position and buffered rows of one partition.
struct Cursor {
    partition: Partition,
    next: KeptFrom,
    rows: VecDeque<KeptView>,
    is_end: bool,
}

impl Api {
    /// Validates the request and starts a task that merges the partitions' events by ready time.
    pub(super) async fn begin_replay(
        &self,
        wanted: ReplayRequest,
        out: mpsc::Sender<Result<ReplayEvent, Refused>>,
    ) -> Result<(), Refused> {
        let wanted = self.0.topics.policy.replay(wanted);
        let range = range(&wanted, now_ms())?;
        let unknown = || Refused::NotFound(format!("no such topic: {}", wanted.topic));
        let topic = self.0.topics.find(&wanted.topic).await?.ok_or_else(unknown)?;
        let partitions = self.0.topics.replayed_partitions(&topic, wanted.partition_id)?;
        let new = |partition| Cursor { partition, next: range.from, rows: VecDeque::new(), is_end: false };
        let mut cursors: Vec<Cursor> = partitions.into_iter().map(new).collect();
        let api = self.clone();
        tokio::spawn(async move {
            if let Err(error) = api.replay_all(&mut cursors, range, &out).await {
                let _nobody_listens = out.send(Err(error)).await;
            }
        });
        Ok(())
    }

    async fn replay_all(
        &self,
        cursors: &mut [Cursor],
        range: Range,
        out: &mpsc::Sender<Result<ReplayEvent, Refused>>,
    ) -> Result<(), Refused> {
        let _hold = self.0.status.hold_archives();
        let mut last: Option<Timestamp> = None;
        for _ in 0..range.count {
            for cursor in cursors.iter_mut() {
                self.refill(cursor).await?;
            }
            let next = cursors.iter_mut().filter(|cursor| !cursor.rows.is_empty());
            let Some(cursor) = next.min_by_key(|cursor| cursor.rows.front().map(|row| row.at)) else {
                return Ok(());
            };
            let Some(row) = cursor.rows.pop_front() else { return Ok(()) };
            if range.until.is_some_and(|until| row.at >= until) {
                return Ok(());
            }
            if let (Some(speed), Some(last)) = (range.speed, last) {
                let between = Duration::from_nanos(row.at.as_nanos().saturating_sub(last.as_nanos()));
                sleep(Duration::try_from_secs_f64(between.as_secs_f64() / speed).unwrap_or(Duration::MAX))
                    .await;
            }
            last = Some(row.at);
            let (_, event) = self.0.payloads.next(cursor.partition.group, row.stored).await?;
            let event = convert::event(&cursor.partition, row.offset, row.due_ms, event);
            let replayed = ReplayEvent { event: Some(event), replay_offset: signed(row.seq) };
            if out.send(Ok(replayed)).await.is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Reads the next rows of a partition if its buffer is empty.
    async fn refill(&self, cursor: &mut Cursor) -> Result<(), Refused> {
        if !cursor.rows.is_empty() || cursor.is_end {
            return Ok(());
        }
        let question = EventsQuery::Kept {
            topic: cursor.partition.topic.name.clone(),
            group: String::new(),
            from: cursor.next,
        };
        match self.0.topics.view(&cursor.partition, question).await? {
            EventsView::Kept { rows, is_end } => {
                if let Some(last) = rows.last() {
                    cursor.next = KeptFrom::Seq(last.seq + 1);
                }
                (cursor.rows, cursor.is_end) = (rows.into(), is_end);
            }
            // The partition has never been used.
            EventsView::Unknown => cursor.is_end = true,
            other => {
                return Err(Refused::Unavailable(format!(
                    "unexpected answer about retained events: {other:?}"
                )));
            }
        }
        Ok(())
    }
}

fn range(wanted: &ReplayRequest, now_ms: i64) -> Result<Range, Refused> {
    let invalid = |why: String| Err(Refused::Invalid(why));
    let ReplayRequest { start_ts, end_ts, start_offset, count, speed, .. } = *wanted;
    for (what, value) in
        [("start_ts", start_ts), ("end_ts", end_ts), ("start_offset", start_offset), ("count", count)]
    {
        if value < 0 {
            return invalid(format!("{what} is {value}: it must not be negative"));
        }
    }
    check_millis("start_ts", start_ts, now_ms).map_err(Refused::Invalid)?;
    check_millis("end_ts", end_ts, now_ms).map_err(Refused::Invalid)?;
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
    Ok(Range { from, until, count, speed: (speed > 0.0).then_some(speed) })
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
            let why = range(&wanted, NOW_MS).expect_err("it makes no sense").to_string();
            assert!(why.contains(names), "{why}");
        }
        let all = range(&ReplayRequest::default(), NOW_MS).expect("everything");
        assert_eq!((all.from, all.until, all.count), (KeptFrom::Seq(0), None, u64::MAX));
    }
}
