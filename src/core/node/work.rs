//! Routes requests from workers, which pull side effects and execute them, to their group.

use super::io::{NodeEffect, Route, Work, WorkAnswer};
use super::{Lifecycle, Node, NodeEffects, pace};
use crate::kernel::{Caller, ChrApplication};
use crate::types::Marks;

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Handles a worker's request.
    pub(super) fn on_work(&mut self, route: Route, work: Work, effects: &mut NodeEffects) {
        let Work { number, group, wish } = work;
        let mut answer = match &self.lifecycle {
            Lifecycle::Halted(_) => return,
            Lifecycle::Running(running) if running.amnesia.is_none() => {
                let waits = running.waiting.contains_key(&group);
                Some(if waits { WorkAnswer::Busy } else { WorkAnswer::UnknownGroup })
            }
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Running(_) => Some(WorkAnswer::Busy),
        };
        if self.amnesia().is_none() {
            let now = self.now.monotonic;
            let pace = pace(&self.config);
            self.with_group(group, effects, |group, ctx| {
                answer = group.work((now, pace), Caller { route: route.0, number }, wish, ctx.marks);
            });
        }
        effects.extend(answer.map(|answer| NodeEffect::Worked { route, group, number, answer }));
    }
}
