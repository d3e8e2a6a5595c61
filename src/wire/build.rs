//! Generates the gRPC messages and services from `proto/`, without needing `protoc`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use prost_build::{Config, Service, ServiceGenerator};
use protox::prost::Message as _;
use protox::prost_reflect::prost_types::FileDescriptorSet;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    let raft = compile(&["raft_rpc.proto"], &out_dir.join("raft_rpc.bin"))?;
    tonic_prost_build::configure().bytes(".").compile_fds(raft)?;

    let files = compile(&["cronos_db.proto", "cronos_db_ext.proto"], &out_dir.join("cronos_db.bin"))?;
    // Most events have no options, and must not pay for their size.
    let builder = tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::grpc_codec::Codec")
        .boxed(".cronos_db.Event.job")
        .boxed(".cronos_db.ext.v1.BatchedEvent.job")
        .boxed(".cronos_db.ext.v1.ScheduleDetail.job");
    let mut config = Config::new();
    config.service_generator(Box::new(Services {
        clients: builder.clone().build_server(false).service_generator(),
        servers: builder.clone().build_client(false).service_generator(),
    }));
    Ok(builder.build_client(false).build_server(false).compile_fds_with_config(files, config)?)
}

/// Parses the files of one port, and writes their descriptors.
fn compile(protos: &[&str], descriptors: &Path) -> Result<FileDescriptorSet, Box<dyn Error>> {
    let files = protox::compile(protos, ["proto"])?;
    fs::write(descriptors, files.encode_to_vec())?;
    Ok(files)
}

/// Generates services whose servers get and give the [`ENCODED`] messages as bytes.
struct Services {
    clients: Box<dyn ServiceGenerator>,
    servers: Box<dyn ServiceGenerator>,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, mut service: Service, code: &mut String) {
        self.clients.generate(service.clone(), code);
        let types =
            service.methods.iter_mut().flat_map(|method| [&mut method.input_type, &mut method.output_type]);
        for name in types.filter(|name| ENCODED.contains(&name.as_str())) {
            "crate::batches::Encoded".clone_into(name);
        }
        self.servers.generate(service, code);
    }

    fn finalize(&mut self, code: &mut String) {
        self.clients.finalize(code);
        self.servers.finalize(code);
    }
}

/// The messages that the server reads or writes in place.
const ENCODED: [&str; 2] = ["PublishBatchRequest", "DeliveryBatch"];
