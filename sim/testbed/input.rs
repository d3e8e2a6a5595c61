//! Reads files and pipes within a limit, and keeps huge input out of error messages.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// The size up to which an input is read. It is lower where the parsed form would not fit in memory.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub bytes_max: u64,
    /// The most memory that a byte of the input, and a line of it, take once they are parsed.
    pub memory_per_byte: u64,
    pub memory_per_line: u64,
    /// The advice for a user whose input is too large.
    pub remedy: &'static str,
}

impl Limit {
    /// The limit of scenarios, and of the other TOML files that people write.
    pub const TOML: Self = Self::toml(16 << 20);

    pub const fn toml(bytes_max: u64) -> Self {
        Self { bytes_max, memory_per_byte: 1024, memory_per_line: 0, remedy: "shorten it" }
    }

    pub fn read_text(self, path: &Path) -> io::Result<String> {
        Ok(chronon_text::decode(&self.read_file(path)?)?.into_owned())
    }

    pub fn read_file(self, path: &Path) -> io::Result<Vec<u8>> {
        let file = File::open(path)?;
        self.check(file.metadata()?.len(), 0, memory_bytes())?;
        self.read(file)
    }

    pub fn read(self, source: impl Read) -> io::Result<Vec<u8>> {
        self.read_within(source, memory_bytes())
    }

    fn read_within(self, mut source: impl Read, memory_bytes: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut lines = 0;
        loop {
            let start = bytes.len();
            if source.by_ref().take(PIECE_BYTES).read_to_end(&mut bytes)? == 0 {
                return Ok(bytes);
            }
            lines += bytes[start..].iter().filter(|byte| **byte == b'\n').count() as u64;
            self.check(bytes.len() as u64, lines, memory_bytes)?;
        }
    }

    fn check(self, bytes: u64, lines: u64, memory_bytes: u64) -> io::Result<()> {
        let Self { bytes_max, memory_per_byte, memory_per_line, remedy } = self;
        if bytes > bytes_max {
            return Err(io::Error::other(format!("it is larger than {} MiB; {remedy}", bytes_max >> 20)));
        }
        for (count, each, unit) in [(bytes, memory_per_byte, "bytes"), (lines, memory_per_line, "lines")] {
            if count * each > memory_bytes {
                return Err(io::Error::other(format!(
                    "it has over {} {unit}, which is the limit for {} MiB of memory; {remedy}, or give the \
                     process more memory",
                    memory_bytes / each,
                    memory_bytes >> 20
                )));
            }
        }
        Ok(())
    }
}

/// Returns true if a scenario file has its seed in the form that `--save` and `shrink` write.
pub fn is_saved_scenario(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("seed = \""))
}

/// Leaves out the middle of each line of a message that is too long to read.
pub fn abridged(message: &str) -> String {
    let abridge = |line: &str| {
        if line.len() <= HEAD_BYTES + TAIL_BYTES {
            return line.to_owned();
        }
        let head = &line[..line.floor_char_boundary(HEAD_BYTES)];
        format!("{head} ... {}", &line[line.ceil_char_boundary(line.len() - TAIL_BYTES)..])
    };
    message.lines().map(abridge).collect::<Vec<_>>().join("\n")
}

/// Returns the memory of the machine, or of this process's control group if that is less. Outside Linux
/// it is unknown, and counts as unlimited.
fn memory_bytes() -> u64 {
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
    let machine = read(Path::new("/proc/meminfo"));
    let kibibytes = machine.strip_prefix("MemTotal:").and_then(|rest| rest.split_whitespace().next());
    let mut limits = Vec::from_iter(kibibytes.and_then(|text| Some(text.parse::<u64>().ok()? << 10)));
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            limits.extend(read(&Path::new(root).join(group).join(file)).trim().parse::<u64>());
        }
    }
    limits.into_iter().min().unwrap_or(u64::MAX)
}

const PIECE_BYTES: u64 = 64 << 10;
const HEAD_BYTES: usize = 200;
/// The end of a message may list all known keys.
const TAIL_BYTES: usize = 1500;

#[cfg(test)]
mod tests {
    use std::io;

    use super::{Limit, abridged};

    #[test]
    fn an_endless_input_ends_at_the_limit_or_at_what_memory_holds() {
        let limit = Limit { bytes_max: 1 << 20, memory_per_byte: 16, memory_per_line: 64, remedy: "cut it" };
        let refusal = |byte, memory| limit.read_within(io::repeat(byte), memory).unwrap_err().to_string();
        assert_eq!(refusal(b'a', u64::MAX), "it is larger than 1 MiB; cut it");
        assert!(refusal(b'a', 8 << 20).starts_with("it has over 524288 bytes, which is the limit for 8 MiB"));
        assert!(refusal(b'\n', 8 << 20).starts_with("it has over 131072 lines"));
        assert_eq!(limit.read_within(&[0; 1 << 20][..], 16 << 20).unwrap().len(), 1 << 20);
    }

    #[test]
    fn a_huge_line_keeps_only_its_ends() {
        let message = abridged(&format!("first\nunknown `{}`; expected a", "é".repeat(1 << 20)));
        assert!(message.starts_with("first\nunknown `é") && message.ends_with("é`; expected a"));
        assert!(message.len() < 2000);
    }
}
