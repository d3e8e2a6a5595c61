//! SQLite's default VFS, replaced by simulated files (<https://sqlite.org/c3ref/vfs.html>).
//!
//! A simulated crash only makes calls fail, so nothing unwinds through C. There is one connection at
//! a time, so every lock succeeds.

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::{io, ptr, slice};

use chronon_testbed::store::{Boot, File, Fs};
use rusqlite::ffi::{self, sqlite3_file, sqlite3_io_methods, sqlite3_vfs};

/// The right to use SQLite. Its random generator is global, so threads take turns.
pub(crate) struct Mount {
    _turn: MutexGuard<'static, ()>,
}

#[repr(C)]
struct OpenFile {
    base: sqlite3_file,
    file: File,
    /// The Unix VFS syncs the directory with the first sync of a journal, and SQLite relies on it.
    needs_directory_sync: bool,
}

thread_local! {
    static BOOT: RefCell<Option<Boot>> = const { RefCell::new(None) };
}

/// Gives SQLite the files and the random numbers of `boot`.
pub(crate) fn mount(boot: &Boot) -> Mount {
    static TURN: Mutex<()> = Mutex::new(());
    static REGISTRATION: Once = Once::new();
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    BOOT.set(Some(boot.clone()));
    REGISTRATION.call_once(register);
    // SAFETY: a null buffer is allowed. It makes SQLite ask the default VFS for a new seed.
    unsafe { ffi::sqlite3_randomness(0, ptr::null_mut()) };
    Mount { _turn: turn }
}

fn register() {
    let vfs = sqlite3_vfs {
        iVersion: 1,
        szOsFile: size_of::<OpenFile>() as c_int,
        mxPathname: 512,
        zName: c"simulated".as_ptr(),
        xOpen: Some(open),
        xDelete: Some(delete),
        xAccess: Some(access),
        xFullPathname: Some(full_path),
        xRandomness: Some(randomness),
        xSleep: Some(sleep),
        xCurrentTime: Some(current_time),
        // SAFETY: the other fields are pointers and optional functions.
        ..unsafe { std::mem::zeroed() }
    };
    // SAFETY: the VFS is never freed.
    let status = unsafe { ffi::sqlite3_vfs_register(Box::into_raw(Box::new(vfs)), 1) };
    assert_eq!(status, ffi::SQLITE_OK, "SQLite accepts the VFS");
}

fn fs() -> Fs {
    BOOT.with_borrow(|boot| boot.as_ref().expect("files are mounted").fs.clone())
}

fn status_of(result: io::Result<()>, failure: c_int) -> c_int {
    match result {
        Ok(()) => ffi::SQLITE_OK,
        Err(error) if error.kind() == io::ErrorKind::StorageFull => ffi::SQLITE_FULL,
        Err(_) => failure,
    }
}

unsafe extern "C" fn open(
    _: *mut sqlite3_vfs,
    name: *const c_char,
    slot: *mut sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: SQLite passes `szOsFile` writable bytes. It does not close a file without methods.
    unsafe { (*slot).pMethods = ptr::null() };
    if name.is_null() {
        // Temporary files stay in memory.
        return ffi::SQLITE_CANTOPEN;
    }
    // SAFETY: SQLite passes a terminated string.
    let path = unsafe { CStr::from_ptr(name) }.to_string_lossy();
    let creates = flags & ffi::SQLITE_OPEN_CREATE != 0;
    let is_journal = flags & (ffi::SQLITE_OPEN_MAIN_JOURNAL | ffi::SQLITE_OPEN_WAL) != 0;
    let opened = if creates { fs().open_or_create(&path) } else { fs().open(&path) };
    let Ok(file) = opened else { return ffi::SQLITE_CANTOPEN };
    let base = sqlite3_file { pMethods: &METHODS };
    // SAFETY: the slot has the size of an `OpenFile`, aligned to 8. `flags_out` is null or writable.
    unsafe {
        slot.cast::<OpenFile>().write(OpenFile { base, file, needs_directory_sync: creates && is_journal });
        if !flags_out.is_null() {
            flags_out.write(flags);
        }
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn delete(_: *mut sqlite3_vfs, name: *const c_char, syncs_directory: c_int) -> c_int {
    // SAFETY: SQLite passes a terminated string.
    let path = unsafe { CStr::from_ptr(name) }.to_string_lossy();
    match fs().remove(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => ffi::SQLITE_IOERR_DELETE_NOENT,
        Ok(()) if syncs_directory != 0 => status_of(fs().sync_dir("/"), ffi::SQLITE_IOERR_DIR_FSYNC),
        result => status_of(result, ffi::SQLITE_IOERR_DELETE),
    }
}

unsafe extern "C" fn access(_: *mut sqlite3_vfs, name: *const c_char, _: c_int, answer: *mut c_int) -> c_int {
    // SAFETY: SQLite passes a terminated string.
    let path = unsafe { CStr::from_ptr(name) }.to_string_lossy();
    let Ok(exists) = fs().exists(&path) else { return ffi::SQLITE_IOERR_ACCESS };
    // SAFETY: SQLite passes a writable integer.
    unsafe { answer.write(exists.into()) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn full_path(
    _: *mut sqlite3_vfs,
    name: *const c_char,
    room: c_int,
    path: *mut c_char,
) -> c_int {
    // SAFETY: SQLite passes a terminated string.
    let count = unsafe { CStr::from_ptr(name) }.count_bytes() + 1;
    if count > room as usize {
        return ffi::SQLITE_CANTOPEN;
    }
    // SAFETY: `path` has `room` writable bytes.
    unsafe { ptr::copy(name, path, count) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn randomness(_: *mut sqlite3_vfs, count: c_int, buffer: *mut c_char) -> c_int {
    BOOT.with_borrow_mut(|boot| {
        let entropy = &mut boot.as_mut().expect("files are mounted").entropy;
        for index in 0..count as usize {
            // SAFETY: `buffer` has `count` writable bytes.
            unsafe { buffer.add(index).write(entropy.word() as c_char) };
        }
    });
    count
}

extern "C" fn sleep(_: *mut sqlite3_vfs, microseconds: c_int) -> c_int {
    microseconds
}

unsafe extern "C" fn current_time(_: *mut sqlite3_vfs, julian_day: *mut f64) -> c_int {
    // SAFETY: SQLite passes a writable number.
    unsafe { julian_day.write(UNIX_EPOCH_JULIAN_DAY) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn close(slot: *mut sqlite3_file) -> c_int {
    // SAFETY: `open` filled the slot, and SQLite closes it once.
    unsafe { slot.cast::<OpenFile>().drop_in_place() };
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(slot: *mut sqlite3_file, buffer: *mut c_void, count: c_int, offset: i64) -> c_int {
    // SAFETY: `open` filled the slot.
    let file = unsafe { &(*slot.cast::<OpenFile>()).file };
    // SAFETY: `buffer` has `count` writable bytes. Zeros initialize them, as a short read requires.
    let buffer = unsafe {
        buffer.cast::<u8>().write_bytes(0, count as usize);
        slice::from_raw_parts_mut(buffer.cast(), count as usize)
    };
    match file.read_at(buffer, offset as u64) {
        Ok(filled) if filled == buffer.len() => ffi::SQLITE_OK,
        Ok(_) => ffi::SQLITE_IOERR_SHORT_READ,
        Err(_) => ffi::SQLITE_IOERR_READ,
    }
}

unsafe extern "C" fn write(slot: *mut sqlite3_file, data: *const c_void, count: c_int, offset: i64) -> c_int {
    // SAFETY: `open` filled the slot.
    let file = unsafe { &(*slot.cast::<OpenFile>()).file };
    // SAFETY: `data` has `count` readable bytes.
    let data = unsafe { slice::from_raw_parts(data.cast(), count as usize) };
    status_of(file.write_all_at(data, offset as u64), ffi::SQLITE_IOERR_WRITE)
}

unsafe extern "C" fn truncate(slot: *mut sqlite3_file, len: i64) -> c_int {
    // SAFETY: `open` filled the slot.
    let file = unsafe { &(*slot.cast::<OpenFile>()).file };
    status_of(file.set_len(len as u64), ffi::SQLITE_IOERR_TRUNCATE)
}

unsafe extern "C" fn sync(slot: *mut sqlite3_file, _: c_int) -> c_int {
    // SAFETY: `open` filled the slot, and SQLite makes one call at a time.
    let open_file = unsafe { &mut *slot.cast::<OpenFile>() };
    let mut result = open_file.file.sync();
    if result.is_ok() && open_file.needs_directory_sync {
        result = fs().sync_dir("/");
        open_file.needs_directory_sync = result.is_err();
    }
    status_of(result, ffi::SQLITE_IOERR_FSYNC)
}

unsafe extern "C" fn file_size(slot: *mut sqlite3_file, size: *mut i64) -> c_int {
    // SAFETY: `open` filled the slot.
    let file = unsafe { &(*slot.cast::<OpenFile>()).file };
    let Ok(len) = file.len() else { return ffi::SQLITE_IOERR_FSTAT };
    // SAFETY: SQLite passes a writable integer.
    unsafe { size.write(len as i64) };
    ffi::SQLITE_OK
}

extern "C" fn set_lock(_: *mut sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn check_reserved_lock(_: *mut sqlite3_file, is_reserved: *mut c_int) -> c_int {
    // SAFETY: SQLite passes a writable integer.
    unsafe { is_reserved.write(0) };
    ffi::SQLITE_OK
}

extern "C" fn file_control(_: *mut sqlite3_file, _: c_int, _: *mut c_void) -> c_int {
    ffi::SQLITE_NOTFOUND
}

extern "C" fn sector_size(_: *mut sqlite3_file) -> c_int {
    512
}

extern "C" fn device_characteristics(_: *mut sqlite3_file) -> c_int {
    ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
}

static METHODS: sqlite3_io_methods = sqlite3_io_methods {
    iVersion: 1,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(set_lock),
    xUnlock: Some(set_lock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(device_characteristics),
    xShmMap: None,
    xShmLock: None,
    xShmBarrier: None,
    xShmUnmap: None,
    xFetch: None,
    xUnfetch: None,
};

const UNIX_EPOCH_JULIAN_DAY: f64 = 2_440_587.5;
