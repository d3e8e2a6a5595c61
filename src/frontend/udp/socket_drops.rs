//! Reads the number of datagrams that Linux has dropped because a socket's buffer was full.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::net::UdpSocket;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;

pub(super) struct SocketDrops {
    /// The kernel's table that has a row for the socket.
    table: &'static str,
    inode: String,
    counted: u32,
}

impl SocketDrops {
    /// Fails on a system without Linux's `/proc`.
    pub(super) fn of(socket: &UdpSocket) -> io::Result<Self> {
        let inode = fs::metadata(format!("/proc/self/fd/{}", socket.as_raw_fd()))?.ino().to_string();
        let table = if socket.local_addr()?.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" };
        Ok(Self { table, inode, counted: 0 })
    }

    /// Returns the drops since the last successful call.
    pub(super) fn take(&mut self) -> io::Result<u64> {
        for row in BufReader::new(File::open(self.table)?).lines() {
            let row = row?;
            let mut columns = row.split_ascii_whitespace();
            if columns.nth(INODE_COLUMN) == Some(self.inode.as_str()) {
                let total: u32 = columns.next_back().unwrap_or_default().parse().map_err(io::Error::other)?;
                return Ok(total.wrapping_sub(std::mem::replace(&mut self.counted, total)).into());
            }
        }
        Err(io::Error::other(format!("{} does not list the socket", self.table)))
    }
}

const INODE_COLUMN: usize = 9;
