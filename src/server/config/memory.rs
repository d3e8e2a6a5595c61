//! The keys `memory` and `buffer_memory`, whose defaults follow from the machine and the process's control groups.

use std::fs;
use std::path::Path;

use chronon_broker::config::Buffers;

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

/// Reads the key `buffer_memory`, or returns a quarter of [`memory`], whether that is given or detected.
///
/// # Errors
/// [`ConfigError`] naming the value and its source.
pub fn buffers(settings: &Settings) -> Result<Buffers, ConfigError> {
    if settings.contains_key(BUFFERS_KEY) {
        let is_allowed = |bytes: &usize| (Buffers::BYTES_MIN..=1 << 40).contains(bytes);
        return get(settings, BUFFERS_KEY, |text| parse_size(text).filter(is_allowed).map(Buffers::of));
    }
    let share = usize::try_from(memory(settings)? / 4).unwrap_or(usize::MAX);
    Ok(Buffers::of(share.clamp(Buffers::BYTES_MIN, Buffers::BYTES_DEFAULT)))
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
        let (root, limits) = match controllers {
            // Above `memory.high`, the kernel stalls a process that has nothing to swap.
            "" => ("/sys/fs/cgroup", ["memory.max", "memory.high"].as_slice()),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", ["memory.limit_in_bytes"].as_slice())
            }
            _ => continue,
        };
        // A container may see its own group as the root. A group without a limit has the word "max".
        let files = Path::new(group.trim_start_matches('/'))
            .ancestors()
            .flat_map(|group| limits.iter().map(move |file| Path::new(root).join(group).join(file)));
        bytes = files.filter_map(|path| read(&path)?.trim().parse().ok()).fold(bytes, u64::min);
    }
    Some(bytes)
}

const KEY: &str = "memory";
const BUFFERS_KEY: &str = "buffer_memory";
const BYTES_MIN: u64 = 64 << 20;
const BYTES_MAX: u64 = 1 << 40;
const BYTES_IF_UNKNOWN: u64 = 4 << 30;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{KEY, Settings, available_bytes, buffers, memory};
    use crate::config::{Given, Source};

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
        let service = [("/proc/self/cgroup", "0::/unit\n"), ("/sys/fs/cgroup/unit/memory.high", "3000\n")];
        assert_eq!(available(&service), Some(3000));
    }

    #[test]
    fn a_detected_limit_sizes_the_buffers_as_a_given_one_does() {
        let text = memory(&Settings::new()).unwrap().to_string();
        let given = Settings::from([(KEY, Given { text, source: Source::Default })]);
        assert_eq!(buffers(&Settings::new()).unwrap(), buffers(&given).unwrap());
    }
}
