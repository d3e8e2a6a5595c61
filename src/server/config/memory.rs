//! The key `memory`, whose default follows from the machine and the process's control groups.

use std::fs;
use std::path::Path;

use super::{ConfigError, Settings, get, parse_size};

/// Reads the key `memory`, or returns half of the memory that the process may use.
///
/// # Errors
/// [`ConfigError`] naming the value and its source.
pub fn memory(settings: &Settings) -> Result<u64, ConfigError> {
    if settings.contains_key(KEY) {
        let parse = |text: &str| u64::try_from(parse_size(text)?).ok();
        return get(settings, KEY, |text| {
            parse(text).filter(|bytes| (BYTES_MIN..=BYTES_MAX).contains(bytes))
        });
    }
    // Only Linux has these files.
    let available = available_bytes(&|path| fs::read_to_string(path).ok());
    Ok(available.map_or(BYTES_IF_UNKNOWN, |bytes| (bytes / 2).clamp(BYTES_MIN, BYTES_MAX)))
}

/// Returns the least of the machine's memory, and the limits of the process's control groups and their ancestors.
fn available_bytes(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo"))?;
    let total =
        meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"))?;
    let mut bytes = total.parse::<u64>().ok()?.saturating_mul(1024);
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        // A container may see its own group as the root. A group without a limit has the word "max".
        let files = Path::new(group.trim_start_matches('/'))
            .ancestors()
            .map(|group| Path::new(root).join(group).join(file));
        bytes = files.filter_map(|path| read(&path)?.trim().parse().ok()).fold(bytes, u64::min);
    }
    Some(bytes)
}

const KEY: &str = "memory";
const BYTES_MIN: u64 = 64 << 20;
const BYTES_MAX: u64 = 1 << 40;
const BYTES_IF_UNKNOWN: u64 = 4 << 30;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::available_bytes;

    fn available(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:        8000 kB\nMemFree:  1 kB\n")];
        available_bytes(&|path| {
            let found = files.iter().chain(&machine).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_least_limit_of_the_machine_and_the_control_groups_applies() {
        assert_eq!(available(&[]), Some(8_192_000));
        let unified = [
            ("/proc/self/cgroup", "0::/pods/one\n"),
            ("/sys/fs/cgroup/pods/one/memory.max", "max\n"),
            ("/sys/fs/cgroup/pods/memory.max", "5000\n"),
        ];
        assert_eq!(available(&unified), Some(5000));
        let container = [
            ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/abc\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n"),
        ];
        assert_eq!(available(&container), Some(7000));
    }
}
