//! Lists the services, messages, fields and enum values of a running node through gRPC reflection.

use std::net::SocketAddr;

use prost::Message as _;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::common::wait::{WAIT_MAX, block_on};
use crate::interfaces::Lines;

pub fn observe(address: SocketAddr) -> Lines {
    block_on(async {
        let endpoint = Channel::from_shared(format!("http://{address}")).unwrap().timeout(WAIT_MAX);
        let channel = endpoint.connect().await.unwrap();
        let mut lines = Lines::new();
        for file in files(&channel).await {
            note_types(file.package(), &file.message_type, &file.enum_type, &mut lines);
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let stream = |is_stream| if is_stream { "stream " } else { "" };
                    let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
                    let output = format!("{}{}", stream(method.server_streaming()), method.output_type());
                    lines.insert(format!("rpc {path}({input}) returns ({output})"));
                    if is_served(&channel, &path).await {
                        lines.insert(format!("served {path}"));
                    }
                }
            }
        }
        lines
    })
}

async fn files(channel: &Channel) -> Vec<FileDescriptorProto> {
    let listed = reflect(channel, MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(listed) = listed else { panic!("{listed:?}") };
    let mut files = Vec::new();
    for service in listed.service {
        let found = reflect(channel, MessageRequest::FileContainingSymbol(service.name)).await;
        let MessageResponse::FileDescriptorResponse(found) = found else { panic!("{found:?}") };
        for bytes in found.file_descriptor_proto {
            let file = FileDescriptorProto::decode(&bytes[..]).unwrap();
            if !files.contains(&file) {
                files.push(file);
            }
        }
    }
    files
}

async fn reflect(channel: &Channel, question: MessageRequest) -> MessageResponse {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(question) };
    let mut client = ServerReflectionClient::new(channel.clone());
    let mut answers = client.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
    answers.message().await.unwrap().unwrap().message_response.unwrap()
}

/// Calls a method without a message. A handler rejects that call; a missing route returns
/// UNIMPLEMENTED.
async fn is_served(channel: &Channel, path: &str) -> bool {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let request = Request::new(tokio_stream::empty());
    let answer = grpc.streaming(request, path.parse().unwrap(), ProstCodec::<(), ()>::default()).await;
    !answer.is_err_and(|status| status.code() == Code::Unimplemented)
}

fn note_types(scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto], lines: &mut Lines) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        for field in &message.field {
            let label = field.label().as_str_name().trim_start_matches("LABEL_").to_lowercase();
            let scalar = field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
            let kind = field.type_name.clone().unwrap_or(scalar);
            // A field with explicit presence is the only member of a synthetic oneof.
            let oneof = field.oneof_index.map(|index| &message.oneof_decl[usize::try_from(index).unwrap()]);
            let oneof = oneof.map(|oneof| format!(" in {}", oneof.name())).unwrap_or_default();
            lines.insert(format!("field {name}.{} = {} {label} {kind}{oneof}", field.name(), field.number()));
        }
        note_types(&name, &message.nested_type, &message.enum_type, lines);
        lines.insert(format!("message {name}"));
    }
    for values in enums {
        for value in &values.value {
            lines.insert(format!("enum {scope}.{}.{} = {}", values.name(), value.name(), value.number()));
        }
    }
}
