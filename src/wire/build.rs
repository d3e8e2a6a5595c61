//! Generates the gRPC messages and services from `proto/`, without needing `protoc`.
//!
//! Programs build the exported structs with literals, so those cannot gain a field. They are generated without
//! the fields from [`FIRST_UNEXPORTED`] on. The server gets a second copy of only the messages that have or
//! contain such a field, and of the services that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use prost_build::{Config, Service, ServiceGenerator};
use protox::prost::Message as _;
use protox::prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// Full names of messages and enums, such as `.cronos_db.Event`.
type Names = BTreeSet<String>;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    let raft = compile(&["raft_rpc.proto"], &out_dir.join("raft_rpc.bin"))?;
    tonic_prost_build::configure().bytes(".").compile_fds(raft)?;

    let whole = compile(&["cronos_db.proto", "cronos_db_ext.proto"], &out_dir.join("cronos_db.bin"))?;
    let mut exported = whole.clone();
    let mut grown = Names::from([EVENT.to_owned()]);
    for file in &mut exported.file {
        let package = file.package().to_owned();
        for message in &mut file.message_type {
            // A program that pipes a backup into a restore would lose every record with those fields.
            if message.name() != "BackupRecord" && remove_unexported_fields(message)? {
                grown.insert(format!(".{package}.{}", message.name()));
            }
        }
    }
    let unexported = &used_by_services(&whole) - &used_by_services(&exported);
    builder(&unexported, &out_dir).compile_fds(exported)?;

    grown.extend(unexported);
    generate_internal(whole, grown, &out_dir.join("internal"))
}

/// Parses the files of one port, and writes their descriptors.
fn compile(protos: &[&str], descriptors: &Path) -> Result<FileDescriptorSet, Box<dyn Error>> {
    let files = protox::compile(protos, ["proto"])?;
    fs::write(descriptors, files.encode_to_vec())?;
    Ok(files)
}

/// Without the fields of pages, a program would take the first page of a list for all of it.
fn is_exported(field: &FieldDescriptorProto) -> bool {
    field.number() < FIRST_UNEXPORTED || ["limit", "page", "next_page"].contains(&field.name())
}

/// Returns true if the message had any.
fn remove_unexported_fields(message: &mut DescriptorProto) -> Result<bool, String> {
    let count = message.field.iter().take_while(|field| is_exported(field)).count();
    let removed = message.field.split_off(count);
    // Comments belong to their fields by position.
    if removed.iter().any(is_exported) {
        return Err(format!(
            "in message {}, declare the fields from {FIRST_UNEXPORTED} on last",
            message.name()
        ));
    }
    Ok(!removed.is_empty())
}

/// Generates the `grown` types, the messages that contain them, and the services that use any of those.
fn generate_internal(
    mut files: FileDescriptorSet,
    mut grown: Names,
    out_dir: &Path,
) -> Result<(), Box<dyn Error>> {
    let contents = contents(&files);
    while let Some((name, _)) =
        contents.iter().find(|(name, parts)| !grown.contains(*name) && !parts.is_disjoint(&grown))
    {
        grown.insert(name.clone());
    }
    for file in &mut files.file {
        // Comments belong to their services by position.
        file.source_code_info = None;
        file.service.retain(|service| {
            let mut types =
                service.method.iter().flat_map(|method| [method.input_type(), method.output_type()]);
            types.any(|name| grown.contains(name))
        });
    }
    let shared = contents.into_keys().filter(|name| !grown.contains(name)).collect();
    fs::create_dir_all(out_dir)?;
    let builder = builder(&shared, out_dir);
    let mut config = Config::new();
    config.service_generator(Box::new(InternalServices {
        clients: builder.clone().build_server(false).service_generator(),
        servers: builder.clone().build_client(false).service_generator(),
    }));
    Ok(builder.build_client(false).build_server(false).compile_fds_with_config(files, config)?)
}

/// Generates services whose servers get and give the [`ENCODED`] messages as bytes.
struct InternalServices {
    clients: Box<dyn ServiceGenerator>,
    servers: Box<dyn ServiceGenerator>,
}

impl ServiceGenerator for InternalServices {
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

/// Returns a generator of all but the `omitted` types, for which it refers to the exported ones.
fn builder(omitted: &Names, out_dir: &Path) -> tonic_prost_build::Builder {
    let mut builder =
        tonic_prost_build::configure().bytes(".").codec_path("crate::grpc_codec::Codec").out_dir(out_dir);
    // Most events have no options, and must not pay for their size.
    builder = builder
        .boxed(".cronos_db.Event.job")
        .boxed(".cronos_db.ext.v1.BatchedEvent.job")
        .boxed(".cronos_db.ext.v1.ScheduleDetail.job");
    for name in omitted {
        // prost writes an acronym in a type's name as a word.
        let path = name.replace('.', "::").replace("WAL", "Wal");
        builder = builder.extern_path(name, format!("crate::proto{path}"));
    }
    builder
}

/// Returns each top-level message and enum, with the types of its fields.
fn contents(files: &FileDescriptorSet) -> BTreeMap<String, Names> {
    let mut contents = BTreeMap::new();
    for file in &files.file {
        let full_name = |name: &str| format!(".{}.{name}", file.package());
        for message in &file.message_type {
            // The entries of a map are a nested message.
            let fields = message.nested_type.iter().chain([message]).flat_map(|part| &part.field);
            contents.insert(
                full_name(message.name()),
                fields.filter_map(|field| field.type_name.clone()).collect(),
            );
        }
        contents.extend(file.enum_type.iter().map(|values| (full_name(values.name()), Names::new())));
    }
    contents
}

fn used_by_services(files: &FileDescriptorSet) -> Names {
    let contents = contents(files);
    let methods = files.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let mut waiting: Vec<&str> =
        methods.flat_map(|method| [method.input_type(), method.output_type()]).collect();
    let mut used = Names::new();
    while let Some(name) = waiting.pop() {
        if used.insert(name.to_owned()) {
            waiting.extend(contents.get(name).into_iter().flatten().map(String::as_str));
        }
    }
    used
}

/// The lowest number of a field that the exported structs lack.
const FIRST_UNEXPORTED: i32 = 200;
/// The server always has its own copy of this message, so that its first new field changes no import.
const EVENT: &str = ".cronos_db.Event";
/// The messages that the server reads or writes in place.
const ENCODED: [&str; 2] = ["PublishBatchRequest", "DeliveryBatch"];
