//! A disk wrapper that records submissions and completions in order.

use std::cell::RefCell;
use std::rc::Rc;

use chronon_core::engine::{DiskDone, DiskOp, VirtualDisk};
use chronon_core::types::Op;

/// One recorded event.
#[derive(Clone, Debug)]
pub enum Event {
    Submitted(DiskOp),
    Completed(DiskDone),
    /// Entries up to this op were acknowledged.
    Acknowledged(Op),
}

/// The recorded events, oldest first.
pub type Log = Rc<RefCell<Vec<Event>>>;

/// A disk that passes operations to `disk` and records them in `log`.
pub struct Recording {
    pub disk: Box<dyn VirtualDisk>,
    pub log: Log,
}

impl VirtualDisk for Recording {
    fn submit(&mut self, op: DiskOp) {
        self.log.borrow_mut().push(Event::Submitted(op.clone()));
        self.disk.submit(op);
    }

    fn kick(&mut self) {
        self.disk.kick();
    }

    fn poll(&mut self, done: &mut Vec<DiskDone>) {
        let before = done.len();
        self.disk.poll(done);
        self.log.borrow_mut().extend(done[before..].iter().cloned().map(Event::Completed));
    }
}
