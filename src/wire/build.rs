//! Generates the gRPC messages and services from `proto/`, without needing `protoc`.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use protox::prost::Message as _;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    generate(&["cronos_db.proto", "cronos_db_ext.proto"], "cronos_db.bin")?;
    generate(&["raft_rpc.proto"], "raft_rpc.bin")
}

/// Generates the code and the file descriptors for the services of one port.
fn generate(protos: &[&str], descriptors: &str) -> Result<(), Box<dyn Error>> {
    let files = protox::compile(protos, ["proto"])?;
    let descriptors = Path::new(&env::var("OUT_DIR")?).join(descriptors);
    fs::write(descriptors, files.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").compile_fds(files)?;
    Ok(())
}
