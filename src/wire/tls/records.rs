//! Feeds received bytes to a TLS connection whose owner does its own socket I/O.

use std::io::BufRead as _;

use rustls::Connection;

/// Returns true if a connection that starts with this byte is TLS. No frame starts with it.
pub fn starts_tls(first: u8) -> bool {
    first == HANDSHAKE_RECORD
}

/// Processes `received`, and passes the plain text to `sink`. Bytes after the other side's closing
/// alert are dropped.
///
/// # Errors
/// The connection has failed. It may have an alert to send.
pub fn decrypt(
    connection: &mut Connection,
    mut received: &[u8],
    mut sink: impl FnMut(&[u8]),
) -> Result<(), rustls::Error> {
    let overflow = |error: std::io::Error| rustls::Error::General(error.to_string());
    while !received.is_empty() && connection.read_tls(&mut received).map_err(overflow)? > 0 {
        connection.process_new_packets()?;
        let mut reader = connection.reader();
        // An error only means that no plain text is left.
        while let Ok(plain @ [_, ..]) = reader.fill_buf() {
            let count = plain.len();
            sink(plain);
            reader.consume(count);
        }
    }
    Ok(())
}

const HANDSHAKE_RECORD: u8 = 22;
