//! Reads the blocks of runs that are not in memory from the archive.
//!
//! A read takes only its blocks. If it gets none, the node looks up the whole entry, which verifies it and starts a
//! repair if necessary. If that fails too, the reader tries again at the next heartbeat.
//!
//! If a block that an entry needs stays unreadable, a primary steps down. A backup fetches a peer's later snapshot,
//! since the peers may have merged that run away. On a lone node, the group stops at that entry.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::{DiskOut, LookupResult};
use crate::kernel::ChrApplication;
use crate::node::group::Group;
use crate::node::io::NodeEffects;
use crate::node::{Lifecycle, Node};
use crate::types::slices::{EXCERPT_BYTES_MAX, Excerpt, ExcerptRoom};
use crate::types::{GroupId, Marks, Op};

#[derive(Clone, Default)]
pub(in crate::node) struct BlockReads {
    /// The groups in which a reader has found blocks missing during this step.
    unsent: SortedSet<GroupId>,
    /// The group and the first op of each request, by its token.
    sent: SortedMap<u64, (GroupId, Op)>,
}

impl BlockReads {
    pub(in crate::node) fn note<A: ChrApplication>(&mut self, group: &mut Group<A>) {
        if group.has_unsent_reads() {
            self.unsent.insert(group.id());
        }
    }
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Call it at the end of each step.
    pub(in crate::node) fn start_block_reads(&mut self, effects: &mut NodeEffects) {
        while let Some(id) = self.block_reads.unsent.pop_first() {
            let Lifecycle::Running(running) = &mut self.lifecycle else { continue };
            let Some(group) = running.groups.iter_mut().find(|group| group.id() == id) else { continue };
            let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
            group.for_each_reads(|reads, _| {
                if reads.is_unsent() {
                    let token = self.excerpt_queries.next_token();
                    let missing = reads.missing().to_vec();
                    reads.send(token);
                    self.block_reads.sent.insert(token, (id, missing[0].first.op));
                    self.engine.read_excerpts(token, id, missing, ExcerptRoom::new(EXCERPT_BYTES_MAX), out);
                }
            });
            self.emit_disk_ops(effects);
            self.answer_excerpts(effects);
        }
    }

    pub(super) fn on_blocks(&mut self, token: u64, excerpts: Vec<Excerpt>, effects: &mut NodeEffects) {
        let (group, op) = *self.block_reads.sent.get(&token).expect("the engine answers each request once");
        if excerpts.is_empty() {
            let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
            if self.engine.look_up_for_node(token, group, op, out) {
                return self.emit_disk_ops(effects);
            }
        }
        let frames = excerpts
            .into_iter()
            .map(|excerpt| (excerpt.run.first.op, excerpt.run.first.item, excerpt.data.0));
        self.end_block_read(token, &frames.collect::<Vec<_>>(), effects);
    }

    pub(super) fn take_own_lookups(&mut self, effects: &mut NodeEffects) {
        while let Some((token, found)) = self.engine.take_own_lookup() {
            let entries = if let LookupResult::Entries(entries) = found { entries } else { Vec::new() };
            let frames = entries.into_iter().take(1).map(|entry| (entry.op(), 0, entry.into_payload()));
            self.end_block_read(token, &frames.collect::<Vec<_>>(), effects);
        }
    }

    /// `frames` has the op and the first frame of each part that was read.
    fn end_block_read(&mut self, token: u64, frames: &[(Op, u32, Bytes)], effects: &mut NodeEffects) {
        let (id, _) = self.block_reads.sent.remove(&token).expect("a request ends once");
        self.with_group(id, effects, |group, _| {
            group.for_each_reads(|reads, mut cache| {
                if !reads.awaits(token) {
                    return;
                }
                for (op, first, frames) in frames {
                    reads.take(*op, *first, frames, cache.as_deref_mut());
                }
                if frames.is_empty() { reads.fail() } else { reads.end_round() }
            });
        });
    }
}
