//! TCP between node 1, which listens, and node 2.

use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{see, seen, sleep_ms, with_fault};
use crate::commands::Guest;
use crate::process::Testbed;
use crate::runtime::sockets::{SOCKETS_MAX, WINDOW_BYTES};
use crate::runtime::{Host, TcpListener, TcpStream, timeout};

async fn connection(host: &Host) -> io::Result<TcpStream> {
    if host.id == 1 { Ok(TcpListener::bind(1).await?.accept().await) } else { TcpStream::connect(1, 1).await }
}

fn see_error<T>(result: io::Result<T>) {
    see(result.err().expect("the call fails").kind());
}

#[test]
fn a_long_stream_arrives_intact_through_loss_and_a_half_close() {
    let scenario = with_fault(1, "loss = { at = '0s', from = 2, to = 1, percent = 30, for = '5s' }");
    let report = script!(&scenario, |host| {
        let sent: Vec<u8> = (0..3 * WINDOW_BYTES).map(|index| (index % 251) as u8).collect();
        let mut stream = connection(&host).await?;
        if host.id == 1 {
            let mut received = Vec::new();
            stream.read_to_end(&mut received).await?;
            return stream.write_u8((received == sent).into()).await;
        }
        stream.write_all(&sent).await?;
        stream.shutdown().await?;
        see_error(stream.write_u8(0).await);
        see(stream.read_u8().await?);
        see_error(stream.read_u8().await);
        Ok(())
    });
    assert_eq!(seen(&report), ["BrokenPipe", "1", "UnexpectedEof"]);
}

#[test]
fn a_writer_waits_for_a_slow_reader() {
    let report = script!("nodes = 2", |host| {
        let mut stream = connection(&host).await?;
        let mut buffer = vec![0; WINDOW_BYTES + 1];
        if host.id == 1 {
            sleep_ms(1000).await;
            see(format_args!("reads"));
            stream.read_exact(&mut buffer).await?;
        } else {
            see(stream.write(&buffer).await?);
            see(stream.write(&[0]).await?);
        }
        Ok(())
    });
    assert_eq!(seen(&report), ["65536", "reads", "1"]);
}

#[test]
fn a_reset_or_a_dead_peer_fails_reads_and_writes() {
    for fault in ["reset = { at = '1s', from = 1, to = 2 }", "kill = { at = '1s', nodes = [1], for = '1s' }"]
    {
        let report = script!(&with_fault(1, fault), |host| {
            let mut stream = connection(&host).await?;
            let read = stream.read_u8().await;
            if host.id == 2 {
                see_error(read);
                see_error(stream.write_u8(0).await);
            }
            Ok(())
        });
        assert_eq!(seen(&report), ["ConnectionReset"; 2], "{fault}");
    }
}

#[test]
fn an_idle_connection_learns_of_a_power_loss_only_by_sending() {
    let report = script!(&with_fault(1, "crash = { at = '1s', nodes = [1], for = '1s' }"), |host| {
        if host.id == 1 {
            let listener = TcpListener::bind(1).await?;
            let mut streams = Vec::new();
            loop {
                streams.push(listener.accept().await);
            }
        }
        let mut idle = TcpStream::connect(1, 1).await?;
        let mut busy = TcpStream::connect(1, 1).await?;
        sleep_ms(1500).await;
        busy.write_u8(0).await?;
        see_error(busy.read_u8().await);
        TcpStream::connect(1, 1).await?;
        see(timeout(Duration::from_secs(5), idle.read_u8()).await.is_err());
        idle.write_u8(0).await?;
        see_error(idle.read_u8().await);
        Ok(())
    });
    assert_eq!(seen(&report), ["ConnectionReset", "true", "ConnectionReset"]);
}

#[test]
fn a_long_cut_tells_only_the_end_that_has_data_in_flight() {
    let report = script!(&with_fault(1, "partition = { at = '1s', nodes = [1], for = '3s' }"), |host| {
        let mut stream = connection(&host).await?;
        if host.id == 2 {
            sleep_ms(2000).await;
            stream.write_u8(0).await?;
        }
        let read = timeout(Duration::from_secs(8), stream.read_u8()).await;
        see((host.id, read.map(|read| read.is_ok())));
        Ok(())
    });
    assert_eq!(seen(&report), ["(2, Ok(false))", "(1, Err(Elapsed))"]);
}

#[test]
fn a_blocked_writer_learns_of_a_power_loss() {
    let report = script!(&with_fault(1, "crash = { at = '1s', nodes = [1], for = '1s' }"), |host| {
        let mut stream = connection(&host).await?;
        if host.id == 1 {
            return std::future::pending().await;
        }
        see_error(stream.write_all(&vec![0; WINDOW_BYTES + 1]).await);
        Ok(())
    });
    assert_eq!(seen(&report), ["ConnectionReset"]);
}

#[test]
fn two_runs_that_send_other_bytes_show_them() {
    static RUNS: AtomicU8 = AtomicU8::new(0);
    let report = script!("nodes = 2", |host| {
        let mut stream = connection(&host).await?;
        if host.id == 2 {
            stream
                .write_all(format!("Date: {}\r\n", RUNS.fetch_add(1, Ordering::Relaxed)).as_bytes())
                .await?;
        }
        Ok(())
    });
    let failure = report.failure.expect("the runs differ");
    let details = <Testbed as Guest>::describe(&failure).details;
    assert!(details.contains(r"Date: 0\r\n") && details.contains(r"Date: 1\r\n"), "{details}");
}

#[test]
fn a_restarted_client_does_not_revive_its_old_connection() {
    let report = script!(&with_fault(1, "kill = { at = '1s', nodes = [2], for = '1s' }"), |host| {
        let mut first = connection(&host).await?;
        if host.id == 1 {
            let mut second = connection(&host).await?;
            see_error(first.write_u8(1).await);
            return second.write_u8(2).await;
        }
        see(first.read_u8().await?);
        Ok(())
    });
    assert_eq!(seen(&report), ["ConnectionReset", "2"]);
}

#[test]
fn a_close_with_unread_data_is_a_reset() {
    let report = script!("nodes = 2", |host| {
        let mut stream = connection(&host).await?;
        if host.id == 1 {
            return stream.read_u8().await.map(drop);
        }
        stream.write_u16(7).await?;
        see_error(stream.read_u8().await);
        Ok(())
    });
    assert_eq!(seen(&report), ["ConnectionReset"]);
}

#[test]
fn wrong_addresses_and_too_many_sockets_are_errors() {
    let report = script!("nodes = 1", |_| {
        let _listener = TcpListener::bind(1).await?;
        see_error(TcpListener::bind(1).await);
        see_error(TcpStream::connect(1, 2).await);
        see_error(TcpStream::connect(2, 1).await);
        let mut streams = Vec::new();
        for _ in 0..SOCKETS_MAX / 2 {
            streams.push(TcpStream::connect(1, 1).await?);
        }
        see_error(TcpStream::connect(1, 1).await);
        Ok(())
    });
    assert_eq!(seen(&report), ["AddrInUse", "ConnectionRefused", "HostUnreachable", "Other"]);
}
