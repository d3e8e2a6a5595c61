//! A register in a file of node 1, which every node reaches over TCP. Two options plant bugs.

use std::io;

use chronon_testbed::process::{self, Call, Settings, Value};
use chronon_testbed::runtime::{Executor, File, Host, ServeError, Service, TcpListener, TcpStream, spawn};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(crate) struct Register(Host);

impl Service for Register {
    fn configure(settings: &mut Settings) {
        settings.options = vec!["no-dir-sync", "one-read"];
    }

    async fn start(host: Host) -> io::Result<Self> {
        if host.id == 1 {
            let file = host.fs.open_or_create("value").await?;
            if !host.has("no-dir-sync") {
                host.fs.sync_dir("/").await?;
            }
            let listener = TcpListener::bind(PORT).await?;
            spawn(async move {
                loop {
                    spawn(answer(listener.accept().await, file.clone()));
                }
            });
        }
        Ok(Self(host))
    }

    async fn serve(&self, call: Call) -> Result<Value, ServeError> {
        let mut stream = TcpStream::connect(1, PORT).await?;
        // Clients write positive numbers, so zero asks for a read.
        stream.write_u64(call.value.as_u64().unwrap_or(0)).await?;
        let mut reply = [0; 8];
        if !self.0.has("one-read") {
            stream.read_exact(&mut reply).await?;
        } else if stream.read(&mut reply).await? == 0 {
            return Err(ServeError::Unknown("the connection was closed".to_owned()));
        }
        Ok(if reply == [0; 8] { Value::Null } else { Value::Int(i64::from_be_bytes(reply)) })
    }
}

async fn answer(mut stream: TcpStream, file: File) -> io::Result<()> {
    let mut value = stream.read_u64().await?.to_be_bytes();
    if value == [0; 8] {
        file.read_at(&mut value, 0).await?;
    } else {
        file.write_all_at(&value, 0).await?;
    }
    // A read syncs too, because it may have seen a write that is not durable yet.
    file.sync().await?;
    stream.write_all(&value).await
}

fn main() -> std::process::ExitCode {
    process::main::<Executor<Register>>("async_register")
}

const PORT: u16 = 7000;
