//! Counts the elements of a request in its wire format, before the request is decoded.
//!
//! An empty element takes two bytes on the wire and hundreds in memory. The scan allocates almost
//! nothing. It follows the protobuf descriptors, so it covers every repeated field and map of every
//! method, including those that are added later.

use std::collections::{BTreeMap, BTreeSet};

use prost::{DecodeError, Message as _};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use tonic::Status;

use chronon_wire::limits::{LIST_ELEMENTS_MAX, MAP_ENTRIES_MAX, REQUEST_ELEMENTS_MAX};

/// The services, and the shapes of their requests.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    services: BTreeSet<String>,
    /// By HTTP path.
    methods: BTreeMap<String, Method>,
    /// For each message type, the fields that are repeated or contain messages.
    messages: Vec<Vec<Field>>,
}

/// The request side of a method.
#[derive(Clone, Copy, Debug)]
pub(super) struct Method {
    /// The request's index in [`Schema::messages`].
    request: usize,
    /// True if the client sends a stream of requests.
    pub is_streamed: bool,
}

#[derive(Debug)]
struct Field {
    number: u64,
    /// As in `Event.meta`.
    name: String,
    /// `None` if the field is not repeated.
    count_max: Option<usize>,
    content: Content,
}

/// The content of a length-delimited occurrence of a field.
#[derive(Clone, Copy, Debug)]
enum Content {
    /// A string or bytes.
    Opaque,
    Message(usize),
    PackedVarints,
    /// Packed numbers of this many bytes each.
    PackedFixed(usize),
}

/// The reason to refuse a request.
#[derive(Debug, Eq, PartialEq)]
enum Refusal<'a> {
    Malformed,
    Field { name: &'a str, max: usize },
    Total,
}

impl Schema {
    /// Reads encoded `FileDescriptorSet`s.
    pub(crate) fn new(sets: &[&[u8]]) -> Result<Self, DecodeError> {
        let mut files = Vec::new();
        for set in sets {
            files.extend(FileDescriptorSet::decode(*set)?.file);
        }
        let mut types = BTreeMap::new();
        for file in &files {
            collect(&format!(".{}", file.package()), &file.message_type, &mut types);
        }
        let index = |name: &str| types.keys().position(|known| known == name);
        let mut schema = Self::default();
        for message in types.values() {
            let fields = message.field.iter().filter_map(|field| {
                let inner = types.get(field.type_name());
                let is_map = inner.and_then(|inner| inner.options.as_ref()).is_some_and(|it| it.map_entry());
                let content = match field.r#type() {
                    Type::Message => index(field.type_name()).map_or(Content::Opaque, Content::Message),
                    Type::String | Type::Bytes | Type::Group => Content::Opaque,
                    Type::Float | Type::Fixed32 | Type::Sfixed32 => Content::PackedFixed(4),
                    Type::Double | Type::Fixed64 | Type::Sfixed64 => Content::PackedFixed(8),
                    _ => Content::PackedVarints,
                };
                let count_max = (field.label() == Label::Repeated).then(|| match field.type_name() {
                    _ if is_map => MAP_ENTRIES_MAX,
                    ".cronos_db.ext.v1.LetterName" => REQUEST_ELEMENTS_MAX,
                    _ => LIST_ELEMENTS_MAX,
                });
                let number = field.number().unsigned_abs();
                let name = format!("{}.{}", message.name(), field.name());
                let is_scanned = count_max.is_some() || matches!(content, Content::Message(_));
                is_scanned.then_some(Field { number: number.into(), name, count_max, content })
            });
            schema.messages.push(fields.collect());
        }
        for (file, service) in files.iter().flat_map(|file| file.service.iter().map(move |it| (file, it))) {
            let name = format!("{}.{}", file.package(), service.name());
            schema.methods.extend(service.method.iter().filter_map(|method| {
                let request = index(method.input_type())?;
                let is_streamed = method.client_streaming();
                Some((format!("/{name}/{}", method.name()), Method { request, is_streamed }))
            }));
            schema.services.insert(name);
        }
        Ok(schema)
    }

    /// The full names of all services.
    pub(crate) fn services(&self) -> BTreeSet<String> {
        self.services.clone()
    }

    pub(super) fn method(&self, path: &str) -> Option<Method> {
        self.methods.get(path).copied()
    }

    /// Like [`Self::count`], for the method with this path.
    pub(crate) fn count_request(&self, path: &str, request: &[u8]) -> Result<usize, Status> {
        self.count(self.method(path).expect("the caller names a method of the schema"), request)
    }

    /// Checks one request against the limits, and returns the number of its elements.
    pub(super) fn count(&self, method: Method, request: &[u8]) -> Result<usize, Status> {
        let mut total = 0;
        match self.scan(method.request, request, 0, &mut total) {
            Ok(()) => Ok(total),
            // The code that gRPC prescribes for a request that cannot be parsed.
            Err(Refusal::Malformed) => Err(Status::internal("the request is not a valid protobuf message")),
            Err(Refusal::Field { name, max }) => Err(Status::invalid_argument(format!(
                "{name} has more than the limit of {max} elements; send fewer at once"
            ))),
            Err(Refusal::Total) => Err(Status::invalid_argument(format!(
                "the request's lists and maps together have more than the limit of {REQUEST_ELEMENTS_MAX} \
                 elements; send fewer at once"
            ))),
        }
    }

    fn scan(
        &self,
        message: usize,
        mut rest: &[u8],
        depth: u32,
        total: &mut usize,
    ) -> Result<(), Refusal<'_>> {
        let fields = &self.messages[message];
        if fields.is_empty() {
            return Ok(());
        }
        if depth > DEPTH_MAX {
            return Err(Refusal::Malformed);
        }
        let mut counts = Vec::new();
        let mut groups = 0;
        while !rest.is_empty() {
            let (number, delimited) = next_field(&mut rest, &mut groups).ok_or(Refusal::Malformed)?;
            // The decoder skips a group with all that it contains.
            let known = fields.iter().position(|field| field.number == number).filter(|_| groups == 0);
            let Some(place) = known else { continue };
            let Field { name, count_max, content, .. } = &fields[place];
            if let Some(max) = *count_max {
                let elements = match (delimited, content) {
                    (Some(bytes), Content::PackedVarints) => {
                        bytes.iter().filter(|byte| **byte < 0x80).count()
                    }
                    (Some(bytes), Content::PackedFixed(width)) => bytes.len() / width,
                    _ => 1,
                };
                counts.resize(fields.len(), 0);
                counts[place] += elements;
                *total += elements;
                if counts[place] > max {
                    return Err(Refusal::Field { name, max });
                }
                if *total > REQUEST_ELEMENTS_MAX {
                    return Err(Refusal::Total);
                }
            }
            if let (Some(bytes), Content::Message(inner)) = (delimited, content) {
                self.scan(*inner, bytes, depth + 1, total)?;
            }
        }
        Ok(())
    }
}

/// Adds message types and their nested types under their full names.
fn collect<'a>(
    scope: &str,
    messages: &'a [DescriptorProto],
    types: &mut BTreeMap<String, &'a DescriptorProto>,
) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, types);
        types.insert(name, message);
    }
}

/// Takes one field off `rest`. Returns its number, and its bytes if it is length-delimited.
/// `groups` counts the proto2 groups that are open.
fn next_field<'a>(rest: &mut &'a [u8], groups: &mut usize) -> Option<(u64, Option<&'a [u8]>)> {
    let key = varint(rest)?;
    match key & 7 {
        0 => _ = varint(rest)?,
        1 => _ = rest.split_off(..8)?,
        2 => {
            let length = usize::try_from(varint(rest)?).ok()?;
            return Some((key >> 3, Some(rest.split_off(..length)?)));
        }
        3 => *groups += 1,
        4 => *groups = groups.checked_sub(1)?,
        5 => _ = rest.split_off(..4)?,
        _ => return None,
    }
    Some((key >> 3, None))
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// The decoder's own limit on nesting.
const DEPTH_MAX: u32 = 100;

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::{LIST_ELEMENTS_MAX, MAP_ENTRIES_MAX, REQUEST_ELEMENTS_MAX, Schema};
    use chronon_wire::proto::{DESCRIPTORS, cronos_db as pb, ext};

    const BATCH: &str = "/cronos_db.EventService/PublishBatch";

    fn count(path: &str, request: &[u8]) -> Result<usize, String> {
        let schema = Schema::new(&[DESCRIPTORS]).unwrap();
        schema.count(schema.method(path).unwrap(), request).map_err(|status| status.message().to_owned())
    }

    fn event(entries: usize) -> pb::Event {
        pb::Event {
            meta: (0..entries).map(|key| (key.to_string(), String::new())).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_list_is_accepted_up_to_its_limit() {
        assert_eq!(count(BATCH, &[10, 0].repeat(LIST_ELEMENTS_MAX)), Ok(LIST_ELEMENTS_MAX));
        let error = count(BATCH, &[10, 0].repeat(LIST_ELEMENTS_MAX + 1)).unwrap_err();
        assert!(error.starts_with("PublishBatchRequest.events has more than the limit of 65536"), "{error}");
        let letters = [26, 0].repeat(LIST_ELEMENTS_MAX + 1);
        assert_eq!(count("/cronos_db.ext.v1.DeadLetterService/Redrive", &letters), Ok(LIST_ELEMENTS_MAX + 1));
    }

    #[test]
    fn nested_maps_and_packed_numbers_are_counted() {
        let event = ext::BackedUpEvent { event: Some(event(MAP_ENTRIES_MAX + 1)), ..Default::default() };
        let record = ext::BackupRecord { what: Some(ext::backup_record::What::Event(event)) };
        let error = count("/cronos_db.ext.v1.ClusterService/Restore", &record.encode_to_vec()).unwrap_err();
        assert!(error.starts_with("Event.meta "), "{error}");
        let group = pb::CreateConsumerGroupRequest { partitions: vec![-1, 0, 300], ..Default::default() };
        assert_eq!(count("/cronos_db.ext.v1.GroupService/CreateGroup", &group.encode_to_vec()), Ok(3));
    }

    #[test]
    fn a_message_that_is_sent_in_many_parts_does_not_escape_the_limits() {
        // The decoder merges all occurrences of a singular message into one.
        let part = pb::PublishRequest { event: Some(event(1000)), allow_duplicate: false }.encode_to_vec();
        let request = part.repeat(REQUEST_ELEMENTS_MAX / 1000 + 1);
        let error = count("/cronos_db.EventService/Publish", &request).unwrap_err();
        assert!(error.contains("together"), "{error}");
    }

    #[test]
    fn the_scan_accepts_what_the_decoder_accepts_and_never_counts_fewer() {
        let schema = Schema::new(&[DESCRIPTORS]).unwrap();
        let method = schema.method(BATCH).unwrap();
        let mut valid =
            pb::PublishBatchRequest { events: vec![event(1); 4], allow_duplicate: true }.encode_to_vec();
        // An unknown group that contains a field numbered like `events`, and unknown fixed numbers.
        valid.extend([0x7b, 10, 1, 0xff, 0x7c, 0x7d, 1, 2, 3, 4, 0x79, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(schema.count(method, &valid).unwrap(), 8);
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut random = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(state >> 40).unwrap()
        };
        let mut decoded = 0;
        for _ in 0..20_000 {
            let mut bytes = valid.clone();
            for _ in 0..=random() % 3 {
                bytes[random() % valid.len()] = random().to_le_bytes()[0];
            }
            let counted = schema.count(method, &bytes);
            if let Ok(batch) = pb::PublishBatchRequest::decode(&bytes[..]) {
                let elements: usize = batch.events.iter().map(|event| 1 + event.meta.len()).sum();
                assert!(counted.is_ok_and(|counted| counted >= elements), "{bytes:?}");
                decoded += 1;
            }
        }
        assert!(decoded > 1000, "only {decoded} mutants were valid");
    }
}
