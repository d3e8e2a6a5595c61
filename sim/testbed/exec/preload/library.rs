//! The shared library that gives a single-threaded program simulated time and seeded randomness.
//!
//! It replaces functions of the C library on 64-bit Linux. A call that would block prints `idle`
//! with its deadline, and reads the new time from the clock pipe. The simulator writes to standard
//! input only during such a wait, so the result of a poll does not depend on real time.
//!
//! The build script compiles this file as a crate of its own.
//!
//! # Safety
//! Each exported function has the contract of the C function that it replaces, and uses its
//! pointers only as that function does.

#![no_std]

use core::ffi::{CStr, c_char, c_int, c_void};
use core::fmt::{self, Write};
use core::ptr::null_mut;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64};

static IS_INITIALIZED: AtomicBool = AtomicBool::new(false);
static MONOTONIC_NS: AtomicU64 = AtomicU64::new(0);
static WALL_NS: AtomicU64 = AtomicU64::new(0);
static RANDOM_STATE: AtomicU64 = AtomicU64::new(0);
/// True if the simulator has input that it has not written yet.
static HAS_BACKLOG: AtomicBool = AtomicBool::new(false);
/// The cost of the empty polls and clock readings since the last wait.
static SPIN: AtomicU64 = AtomicU64::new(0);

/// A `timespec` or a `timeval`: seconds, and a fraction in units of `UNIT_NS`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Time<const UNIT_NS: u64> {
    seconds: u64,
    fraction: u64,
}

type Timespec = Time<1>;
type Timeval = Time<1000>;
type Pointer = *mut c_void;

#[repr(C)]
struct PollFd {
    fd: c_int,
    events: i16,
    returned_events: i16,
}

/// The start of a `FILE`.
#[repr(C)]
struct Stream {
    flags: c_int,
    read_position: *const u8,
    read_end: *const u8,
}

/// A short text on the stack, which ends with a zero byte.
struct Text {
    bytes: [u8; 128],
    length: usize,
}

unsafe extern "C" {
    safe fn _exit(status: c_int) -> !;
    safe fn __errno_location() -> *mut c_int;
    fn close(fd: c_int) -> c_int;
    fn dlsym(handle: isize, name: *const u8) -> Pointer;
    fn fcntl(fd: c_int, command: c_int, ...) -> c_int;
    fn fileno(stream: *mut Stream) -> c_int;
    fn getenv(name: *const c_char) -> *const c_char;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn readlink(path: *const u8, buffer: *mut u8, size: usize) -> isize;
    fn write(fd: c_int, buffer: *const u8, size: usize) -> isize;
    static stdin: *mut Stream;
}

/// Calls the C library's own version of a function.
macro_rules! original {
    ($name:ident($($argument:expr => $type:ty),*) -> $result:ty) => {{
        static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
        if ADDRESS.load(Relaxed).is_null() {
            ADDRESS.store(dlsym(RTLD_NEXT, concat!(stringify!($name), "\0").as_ptr()), Relaxed);
        }
        type Function = unsafe extern "C" fn($($type),*) -> $result;
        core::mem::transmute::<Pointer, Function>(ADDRESS.load(Relaxed))($($argument),*)
    }};
}

// Clocks.

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Timespec) -> c_int {
    unsafe { time.write(Time::from_ns(read_clock(clock))) };
    0
}

#[unsafe(no_mangle)]
extern "C" fn gettimeofday(time: Option<&mut Timeval>, _zone: Pointer) -> c_int {
    let now_ns = read_clock(CLOCK_REALTIME);
    if let Some(time) = time {
        *time = Time::from_ns(now_ns);
    }
    0
}

#[unsafe(no_mangle)]
extern "C" fn time(copy: Option<&mut u64>) -> u64 {
    let seconds = read_clock(CLOCK_REALTIME) / SECOND;
    if let Some(copy) = copy {
        *copy = seconds;
    }
    seconds
}

// Sleeps.

#[unsafe(no_mangle)]
extern "C" fn clock_nanosleep(clock: c_int, flags: c_int, time: &Timespec, _left: Pointer) -> c_int {
    let origin_ns = if flags & TIMER_ABSTIME == 0 { 0 } else { now(clock) };
    wait(Some(time.as_ns().saturating_sub(origin_ns)), &mut || 0)
}

#[unsafe(no_mangle)]
extern "C" fn nanosleep(time: &Timespec, _left: Pointer) -> c_int {
    wait(Some(time.as_ns()), &mut || 0)
}

#[unsafe(no_mangle)]
extern "C" fn usleep(microseconds: u32) -> c_int {
    wait(Some(u64::from(microseconds) * 1000), &mut || 0)
}

#[unsafe(no_mangle)]
extern "C" fn sleep(seconds: u32) -> c_int {
    wait(Some(u64::from(seconds) * SECOND), &mut || 0)
}

// Polls. Each asks the kernel without a timeout, and waits in simulated time.

#[unsafe(no_mangle)]
unsafe extern "C" fn poll(fds: *mut PollFd, count: u64, timeout_ms: c_int) -> c_int {
    unsafe { ppoll(fds, count, from_ms(timeout_ms).map(Time::from_ns).as_ref(), null_mut()) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ppoll(fds: *mut PollFd, count: u64, timeout: Option<&Timespec>, mask: Pointer) -> c_int {
    let zero = Timespec::from_ns(0);
    wait(timeout.map(Time::as_ns), &mut || unsafe {
        original!(ppoll(fds => *mut PollFd, count => u64, &zero => &Timespec, mask => Pointer) -> c_int)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(fd: c_int, events: Pointer, count: c_int, timeout_ms: c_int) -> c_int {
    unsafe { epoll_pwait(fd, events, count, timeout_ms, null_mut()) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_pwait(
    fd: c_int,
    events: Pointer,
    count: c_int,
    timeout_ms: c_int,
    mask: Pointer,
) -> c_int {
    wait(from_ms(timeout_ms), &mut || unsafe {
        original!(epoll_pwait(
            fd => c_int, events => Pointer, count => c_int, 0 => c_int, mask => Pointer
        ) -> c_int)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn select(
    count: c_int,
    reads: *mut u8,
    writes: *mut u8,
    errors: *mut u8,
    timeout: Option<&mut Timeval>,
) -> c_int {
    let start_ns = now(CLOCK_MONOTONIC);
    let span = timeout.as_ref().map(|timeout| Time::from_ns(timeout.as_ns()));
    let ready = unsafe { pselect(count, reads, writes, errors, span.as_ref(), null_mut()) };
    if let Some(timeout) = timeout {
        *timeout = Time::from_ns(timeout.as_ns().saturating_sub(now(CLOCK_MONOTONIC) - start_ns));
    }
    ready
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pselect(
    count: c_int,
    reads: *mut u8,
    writes: *mut u8,
    errors: *mut u8,
    timeout: Option<&Timespec>,
    mask: Pointer,
) -> c_int {
    // The kernel clears the sets, so each attempt starts from a copy.
    let size = ((count.max(0) as usize).div_ceil(64) * 8).min(FD_SET_BYTES);
    let sets = || [reads, writes, errors].into_iter().filter(|set| !set.is_null());
    let mut copies = [[0; FD_SET_BYTES]; 3];
    for (set, copy) in sets().zip(&mut copies) {
        unsafe { set.copy_to(copy.as_mut_ptr(), size) };
    }
    let zero = Timespec::from_ns(0);
    wait(timeout.map(Time::as_ns), &mut || unsafe {
        for (set, copy) in sets().zip(&copies) {
            set.copy_from(copy.as_ptr(), size);
        }
        original!(pselect(
            count => c_int, reads => *mut u8, writes => *mut u8, errors => *mut u8,
            &zero => &Timespec, mask => Pointer
        ) -> c_int)
    })
}

// Reads.

#[unsafe(no_mangle)]
unsafe extern "C" fn read(fd: c_int, buffer: *mut u8, size: usize) -> isize {
    if matches!(target_of(fd).as_bytes(), b"/dev/urandom" | b"/dev/random") {
        return unsafe { getrandom(buffer, size, 0) };
    }
    if size > 0 {
        await_input(fd);
    }
    unsafe { original!(read(fd => c_int, buffer => *mut u8, size => usize) -> isize) }
}

/// Replaces functions that read without calling the exported `read`. Each first runs its `wait`.
macro_rules! readers {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty => $wait:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            unsafe {
                $wait;
                original!($name($($argument => $type),*) -> $result)
            }
        }
    )*};
}

readers! {
    readv(fd: c_int, buffers: Pointer, count: c_int) -> isize => await_input(fd);
    __read_chk(fd: c_int, buffer: Pointer, size: usize, room: usize) -> isize => await_input(fd);
    fgets(line: Pointer, size: c_int, file: *mut Stream) -> Pointer => await_stream(file);
    __fgets_chk(line: Pointer, room: usize, size: c_int, file: *mut Stream) -> Pointer => await_stream(file);
    getline(line: Pointer, size: Pointer, file: *mut Stream) -> isize => await_stream(file);
    getdelim(line: Pointer, size: Pointer, end: c_int, file: *mut Stream) -> isize => await_stream(file);
    __getdelim(line: Pointer, size: Pointer, end: c_int, file: *mut Stream) -> isize => await_stream(file);
    getc(file: *mut Stream) -> c_int => await_stream(file);
    fgetc(file: *mut Stream) -> c_int => await_stream(file);
    __uflow(file: *mut Stream) -> c_int => await_stream(file);
    getchar() -> c_int => await_stream(stdin);
}

// Randomness and threads.

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, size: usize, _flags: u32) -> isize {
    initialize();
    for index in 0..size {
        // SplitMix64 (Steele, Lea and Flood, 2014).
        let mut word = RANDOM_STATE.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        unsafe { buffer.add(index).write((word ^ (word >> 31)) as u8) };
    }
    size as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getentropy(buffer: *mut u8, size: usize) -> c_int {
    unsafe { getrandom(buffer, size, 0) };
    0
}

#[unsafe(no_mangle)]
extern "C" fn pthread_create(
    _thread: Pointer,
    _attributes: Pointer,
    _main: Pointer,
    _argument: Pointer,
) -> c_int {
    tell(format_args!(r#""type":"thread""#));
    _exit(1)
}

/// Lets simulated time pass until `attempt` returns something other than 0, or the timeout ends.
fn wait(timeout_ns: Option<u64>, attempt: &mut dyn FnMut() -> c_int) -> c_int {
    let deadline_ns = timeout_ns.map(|timeout_ns| now(CLOCK_MONOTONIC).saturating_add(timeout_ns));
    let mut result = attempt();
    if result == 0 && timeout_ns == Some(0) {
        if HAS_BACKLOG.load(Relaxed) {
            // The simulator answers at once if it can write the next line.
            idle(Some(now(CLOCK_MONOTONIC) + 1));
            return attempt();
        }
        spin(EMPTY_POLL_COST);
    }
    while result == 0 && deadline_ns.is_none_or(|deadline_ns| now(CLOCK_MONOTONIC) < deadline_ns) {
        idle(deadline_ns);
        result = attempt();
    }
    result
}

/// Lets time pass for a program that polls or reads the clock in a loop, and never sleeps.
fn spin(cost: u64) {
    if SPIN.fetch_add(cost, Relaxed) >= SPIN_MAX {
        idle(Some(now(CLOCK_MONOTONIC) + 1));
    }
}

/// Ends the step, and blocks until the next one.
fn idle(deadline_ns: Option<u64>) {
    initialize();
    match deadline_ns {
        Some(ns) => tell(format_args!(r#""type":"idle","deadline_us":{}"#, ns.div_ceil(1000))),
        None => tell(format_args!(r#""type":"idle""#)),
    }
    let mut frame = [0_u64; 3];
    let size = size_of_val(&frame);
    // SAFETY: the path ends with a zero byte, and the frame has `size` bytes.
    unsafe {
        // The program may close or reuse any descriptor, so none stays open.
        let fd = open(variable(c"CHRONON_PRELOAD_CLOCK").as_ptr(), O_RDONLY);
        let buffer = frame.as_mut_ptr();
        transfer(size, &|| original!(read(fd => c_int, buffer => *mut u64, size => usize) -> isize));
        close(fd);
    }
    let [monotonic_ns, wall_ns, backlog] = frame;
    // Readings may have taken the program's clocks ahead of the simulator's.
    let lead_ns = MONOTONIC_NS.fetch_max(monotonic_ns, Relaxed).saturating_sub(monotonic_ns);
    WALL_NS.store(wall_ns + lead_ns, Relaxed);
    HAS_BACKLOG.store(backlog != 0, Relaxed);
    SPIN.store(0, Relaxed);
}

/// Prints a message to the simulator.
fn tell(fields: fmt::Arguments<'_>) {
    let line = Text::new(format_args!("{{\"src\":\"sim\",\"dest\":\"sim\",\"body\":{{{fields}}}}}\n"));
    // SAFETY: the line has `length` bytes.
    transfer(line.length, &|| unsafe { write(1, line.bytes.as_ptr(), line.length) });
}

/// Repeats a short read or write of a pipe, which is atomic, until it succeeds.
fn transfer(size: usize, call: &dyn Fn() -> isize) {
    loop {
        let count = call();
        if count == size as isize {
            return;
        }
        // SAFETY: the C library returns a valid address.
        assert!(count < 0 && [EINTR, EAGAIN].contains(&unsafe { *__errno_location() }));
    }
}

/// Waits until `fd` is readable, if it is the simulator's pipe. A wrapper script has other pipes.
fn await_input(fd: c_int) {
    if target_of(fd).as_bytes() != variable(c"CHRONON_PRELOAD_INPUT").to_bytes() {
        return;
    }
    // SAFETY: `F_GETFL` takes no argument, and the list has one entry.
    unsafe {
        let timeout_ms = if fcntl(fd, F_GETFL) & O_NONBLOCK == 0 { -1 } else { 0 };
        poll(&mut PollFd { fd, events: POLLIN, returned_events: 0 }, 1, timeout_ms);
    }
}

unsafe fn await_stream(stream: *mut Stream) {
    unsafe {
        if (*stream).read_position >= (*stream).read_end {
            await_input(fileno(stream));
        }
    }
}

/// Returns the name of the file behind a descriptor, or an empty text.
fn target_of(fd: c_int) -> Text {
    let path = Text::new(format_args!("/proc/self/fd/{fd}"));
    let mut target = Text::new(format_args!(""));
    // SAFETY: the path ends with a zero byte, and the size is within the buffer.
    let length = unsafe { readlink(path.bytes.as_ptr(), target.bytes.as_mut_ptr(), target.bytes.len() - 1) };
    target.length = length.max(0) as usize;
    target
}

/// Reads a clock for the program. That takes time, so no two readings are equal.
fn read_clock(clock: c_int) -> u64 {
    spin(1);
    let now_ns = now(clock);
    MONOTONIC_NS.fetch_add(READING_NS, Relaxed);
    WALL_NS.fetch_add(READING_NS, Relaxed);
    now_ns
}

fn now(clock: c_int) -> u64 {
    initialize();
    if WALL_CLOCKS.contains(&clock) { WALL_NS.load(Relaxed) } else { MONOTONIC_NS.load(Relaxed) }
}

/// Runs at the first use, because other libraries' constructors may run before this library's would.
fn initialize() {
    if IS_INITIALIZED.swap(true, Relaxed) {
        return;
    }
    let numbers = variable(c"CHRONON_PRELOAD_START").to_str().expect("digits").split(' ');
    for (cell, number) in [&MONOTONIC_NS, &WALL_NS, &RANDOM_STATE].into_iter().zip(numbers) {
        cell.store(number.parse().expect("a number"), Relaxed);
    }
}

fn variable(name: &CStr) -> &CStr {
    // SAFETY: `getenv` returns null or a C string, and no other thread can change it.
    unsafe {
        let value = getenv(name.as_ptr());
        assert!(!value.is_null());
        CStr::from_ptr(value)
    }
}

/// Converts a timeout to nanoseconds. A negative one never ends.
fn from_ms(timeout_ms: c_int) -> Option<u64> {
    u64::try_from(timeout_ms).ok().map(|ms| ms * 1_000_000)
}

impl<const UNIT_NS: u64> Time<UNIT_NS> {
    fn from_ns(ns: u64) -> Self {
        Self { seconds: ns / SECOND, fraction: ns % SECOND / UNIT_NS }
    }

    fn as_ns(&self) -> u64 {
        self.seconds.saturating_mul(SECOND).saturating_add(self.fraction.saturating_mul(UNIT_NS))
    }
}

impl Text {
    fn new(arguments: fmt::Arguments<'_>) -> Self {
        let mut text = Self { bytes: [0; _], length: 0 };
        text.write_fmt(arguments).expect("the text is short");
        text
    }

    fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl Write for Text {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = self.length + text.len();
        if end >= self.bytes.len() {
            return Err(fmt::Error);
        }
        self.bytes[self.length..end].copy_from_slice(text.as_bytes());
        self.length = end;
        Ok(())
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    let line = "the preloaded library cannot reach the simulator: it needs standard output, /proc and the \
                variables CHRONON_PRELOAD_*; try --mode real-time\n";
    // SAFETY: the pointer and the length belong to one string.
    unsafe { write(2, line.as_ptr(), line.len()) };
    _exit(1)
}

const SECOND: u64 = 1_000_000_000;
/// The time that a reading takes, which is the resolution of `gettimeofday`.
const READING_NS: u64 = 1000;
/// The number of clock readings after which time passes.
const SPIN_MAX: u64 = 4096;
const EMPTY_POLL_COST: u64 = SPIN_MAX / 8;

const CLOCK_REALTIME: c_int = 0;
const CLOCK_MONOTONIC: c_int = 1;
/// `CLOCK_REALTIME`, its coarse and alarm forms, and `CLOCK_TAI`.
const WALL_CLOCKS: [c_int; 4] = [CLOCK_REALTIME, 5, 8, 11];
const EAGAIN: c_int = 11;
const EINTR: c_int = 4;
const F_GETFL: c_int = 3;
const FD_SET_BYTES: usize = 128;
const O_NONBLOCK: c_int = 0o4000;
const O_RDONLY: c_int = 0;
const POLLIN: i16 = 1;
const RTLD_NEXT: isize = -1;
const TIMER_ABSTIME: c_int = 1;
