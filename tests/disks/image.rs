//! An in-memory disk that completes at once and never fails. Tests use it to start a storage engine
//! on the files that a power failure left.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use chronon_core::engine::{DiskDone, DiskOp, DiskOutcome, FileId, VirtualDisk};
use chronon_core::types::Blob;

/// The contents of a disk, by file.
pub type Image = BTreeMap<FileId, Bytes>;

/// A disk backed by an [`Image`]. Its creator shares the image and sees every write.
pub struct ImageDisk {
    files: Rc<RefCell<Image>>,
    done: Vec<DiskDone>,
}

impl ImageDisk {
    pub fn new(files: &Rc<RefCell<Image>>) -> Self {
        Self { files: Rc::clone(files), done: Vec::new() }
    }
}

impl VirtualDisk for ImageDisk {
    fn submit(&mut self, op: DiskOp) {
        let id = op.id();
        let mut files = self.files.borrow_mut();
        let outcome = match op {
            DiskOp::Barrier { .. } => DiskOutcome::Done,
            DiskOp::Allocate { file, bytes, .. } => {
                files.insert(file, Bytes::from(vec![0; bytes as usize]));
                DiskOutcome::Done
            }
            DiskOp::Put { file, data, .. } => {
                files.insert(file, data.0);
                DiskOutcome::Done
            }
            DiskOp::Write { file, .. } | DiskOp::Read { file, .. } if !files.contains_key(&file) => {
                DiskOutcome::Missing
            }
            DiskOp::Write { file, offset, data, .. } => {
                write(&mut files, file, offset as usize, &data.joined());
                DiskOutcome::Done
            }
            DiskOp::Read { file, offset, bytes, .. } => {
                let held = &files[&file];
                let end = offset as usize + bytes as usize;
                if end <= held.len() {
                    DiskOutcome::Read(Blob(held.slice(offset as usize..end)))
                } else {
                    DiskOutcome::Failed
                }
            }
        };
        self.done.push(DiskDone { id, outcome });
    }

    fn poll(&mut self, done: &mut Vec<DiskDone>) {
        done.append(&mut self.done);
    }
}

/// Writes into an existing file. Other images that share the file's bytes are not changed.
pub fn write(image: &mut Image, file: FileId, offset: usize, data: &[u8]) {
    let mut bytes = Vec::from(image.remove(&file).expect("it is there"));
    bytes[offset..offset + data.len()].copy_from_slice(data);
    image.insert(file, Bytes::from(bytes));
}
