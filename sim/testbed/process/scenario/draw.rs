//! Draws a scenario from a seed.
//!
//! Each kind of fault is on in about half of the seeds (swarm testing; Groce et al., 2012), so that
//! no kind hides the bugs of another.

use super::aim::{Aim, Moment, RoleKind};
use super::fault::{Action, Fault};
use super::{Request, Scenario};
use crate::env::net::NetModel;
use crate::process::settings::{Links, Settings};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MICROSECOND, MILLISECOND};

impl Scenario {
    pub(in crate::process) fn drawn(settings: &Settings, seed: u64) -> Self {
        let randomness = Randomness::new(seed, 0);
        let named =
            |purpose, name: &str| randomness.draw(purpose, 1, &[crc32c::crc32c(name.as_bytes()).into()]);
        let mut draw = randomness.draw(Purpose::Config, 0, &[]);
        let length_ns = settings.length.as_millis() as u64 * MILLISECOND;
        let options = settings.options.iter().filter(|option| named(Purpose::Config, option).coin());
        let mut scenario = Self {
            seed,
            nodes: *draw.pick(&settings.nodes),
            length_ns,
            heal_ns: length_ns,
            timeout_ns: length_ns / 10,
            net: NetModel {
                delay_ns: draw.pick(&[100, 500, 2000, 5000]) * MICROSECOND,
                loss_ppm: *draw.pick(&[0, 0, 1000, 20_000]),
                duplicate_ppm: *draw.pick(&[0, 0, 1000, 20_000]),
            },
            sync_ns: draw.pick(&[100, 1000, 5000]) * MICROSECOND,
            drift_ppm: *draw.pick(&[0, 500]),
            options: options.map(|option| (*option).to_owned()).collect(),
            ignored: Vec::new(),
            faults: Vec::new(),
            requests: Vec::new(),
            forks: Vec::new(),
            deaf_from_step: None,
        };
        // A guest that tolerates no loss or no repeats gets none in the background either.
        if !settings.faults.contains(&"loss") {
            scenario.net.loss_ppm = 0;
        }
        let actions = actions_of(settings);
        if !actions.iter().any(|action| matches!(action, Action::Repeat { .. })) {
            scenario.net.duplicate_ppm = 0;
        }
        for action in &actions {
            scenario.draw_faults(*action, &mut named(Purpose::Plan, action.word()));
        }
        scenario.tie_repeats(&mut randomness.draw(Purpose::Echo, 0, &[]));
        if settings.aimed_faults {
            for action in actions {
                let mut draw = named(Purpose::Plan, &format!("aimed {}", action.word()));
                scenario.draw_aimed_faults(action, &settings.marks, &mut draw);
            }
        }
        scenario.faults.sort_by_key(|fault| fault.at_ns);
        scenario.draw_requests(settings, randomness);
        scenario
    }

    fn draw_faults(&mut self, action: Action, draw: &mut Draw) {
        let needs_peer = action.is_on_link() || action == Action::Partition;
        if draw.coin() || (needs_peer && self.nodes == 1) {
            return;
        }
        let count_max = match action {
            // One damaged disk is the most that a majority can be expected to repair.
            Action::Corrupt => 1,
            // A repeat takes an instant, so it needs many tries to meet another fault.
            Action::Repeat { .. } => 120,
            _ => 6,
        };
        for _ in 0..draw.between(1, count_max) {
            let fault = self.draw_fault(action, draw);
            self.faults.push(fault);
        }
    }

    fn draw_aimed_faults(&mut self, action: Action, marks: &[&str], draw: &mut Draw) {
        let can_aim = matches!(action, Action::Crash | Action::Kill | Action::Pause | Action::Stall)
            || (action == Action::Partition && self.nodes > 1);
        if !can_aim || draw.coin() {
            return;
        }
        for _ in 0..draw.between(1, 6) {
            let moment = match draw.below(4) {
                0 => None,
                1 if action == Action::Crash => Some(Moment::BeforeSync),
                2 if !marks.is_empty() => Some(Moment::Mark((*draw.pick(marks)).to_owned())),
                _ => Some(draw.pick(&Moment::BUILT_IN).clone()),
            };
            let role =
                *draw.pick(&[RoleKind::Leader, RoleKind::Leader, RoleKind::Follower, RoleKind::Candidate]);
            let role = (moment.is_none() || draw.below(3) == 0).then_some(role);
            // Replication hides a write that only one node loses.
            let count = if action == Action::Crash { draw.between(1, self.nodes) as u32 } else { 1 };
            let aim = Some(Aim { role, moment, count });
            self.faults.push(Fault {
                nodes: (1..=self.nodes).collect(),
                aim,
                ..self.draw_fault(action, draw)
            });
        }
    }

    fn draw_fault(&self, action: Action, draw: &mut Draw) -> Fault {
        let length_ms = self.length_ns / MILLISECOND;
        let at_ns = draw.below(length_ms) * MILLISECOND;
        let longest_ms = length_ms / draw.pick(&[3, 3, 10, 100]);
        let span_ns = draw.between(1, longest_ms) * MILLISECOND;
        let mut nodes: Vec<u64> = (1..=self.nodes).collect();
        draw.shuffle(&mut nodes);
        let count = match action {
            _ if action.is_on_link() => 2,
            Action::Partition => draw.between(1, self.nodes / 2),
            Action::Crash if draw.below(3) == 0 => draw.between(1, self.nodes),
            _ => 1,
        };
        nodes.truncate(count as usize);
        if !action.is_on_link() {
            nodes.sort();
        }
        let action = match action {
            Action::Loss { .. } => Action::Loss { percent: *draw.pick(&[10, 30, 70]) },
            Action::Repeat { .. } => {
                Action::Repeat { sent_ns: at_ns.saturating_sub(span_ns), count: 1 << draw.below(6) }
            }
            Action::ClockJump { .. } => Action::ClockJump { by_ns: span_ns as i64 * draw.pick(&[-1, 1]) },
            other => other,
        };
        Fault { at_ns, lasts_ns: if action.lasts() { span_ns } else { 0 }, nodes, action, aim: None }
    }

    /// Ties about half of the repeats to another fault: one of that fault's nodes gets messages from
    /// before it began, while it lasts or soon after. Old messages matter most once the state that
    /// they describe has changed.
    fn tie_repeats(&mut self, draw: &mut Draw) {
        let others: Vec<Fault> = self.faults.iter().filter(|fault| fault.action.lasts()).cloned().collect();
        let length_ms = self.length_ns / MILLISECOND;
        for fault in &mut self.faults {
            let Action::Repeat { sent_ns, .. } = &mut fault.action else { continue };
            if others.is_empty() || draw.coin() {
                continue;
            }
            let other = draw.pick(&others);
            let start_ms = other.at_ns / MILLISECOND;
            let lasts_ms = other.lasts_ns / MILLISECOND;
            fault.at_ns =
                draw.between(start_ms, (start_ms + lasts_ms * 5 / 4).min(length_ms - 1)) * MILLISECOND;
            *sent_ns = start_ms.saturating_sub(draw.between(1, length_ms / 10)) * MILLISECOND;
            let to = *draw.pick(&other.nodes);
            fault.nodes = vec![(to + draw.below(self.nodes - 1)) % self.nodes + 1, to];
        }
    }

    /// Draws requests in bursts, so that some overlap although they are rare.
    fn draw_requests(&mut self, settings: &Settings, randomness: Randomness) {
        let mut draw = randomness.draw(Purpose::Client, 0, &[]);
        let count = *draw.pick(&settings.requests);
        let burst_max = *draw.pick(&[1, 4, 8]);
        let ticks = self.length_ns / TICK_NS;
        let burst_ticks = 4 * self.net.delay_ns / TICK_NS;
        let mut times = Vec::new();
        while times.len() < count {
            let first = draw.below(ticks - burst_ticks);
            let burst = 0..draw.between(1, burst_max);
            times.extend(burst.map(|_| (first + draw.below(burst_ticks)) * TICK_NS));
        }
        times.sort();
        for (id, at_ns) in (1..).zip(times) {
            let node = draw.between(1, self.nodes);
            let call = (settings.call)(id, &mut randomness.draw(Purpose::Workload, id, &[]));
            self.requests.extend(call.map(|call| Request { id, at_ns, node, call }));
        }
    }
}

/// Returns the kinds of faults to draw. An ordered link cannot repeat, and is reset instead.
fn actions_of(settings: &Settings) -> Vec<Action> {
    let action_of = |word: &&str| match (Action::named(word)?, settings.links) {
        (Action::Repeat { .. }, Links::Ordered) => {
            (!settings.faults.contains(&"reset")).then_some(Action::Reset)
        }
        (action, _) => Some(action),
    };
    settings.faults.iter().filter_map(action_of).collect()
}

/// The resolution of the times of requests.
const TICK_NS: u64 = 100 * MICROSECOND;
