//! Parses transactions, and groups their reads and appends by key.

use std::collections::BTreeMap;

use crate::checker::anomalies::anomaly::transaction_name;
use crate::checker::anomalies::findings::brief;
use crate::checker::anomalies::object::Object;
use crate::checker::history::{End, Operation};
use crate::checker::named::{CheckError, Part, unfit};
use crate::checker::value::Value;

/// An index into [`Transactions::all`].
pub(super) type TransactionId = usize;
/// An index into [`Transactions::keys`].
pub(super) type KeyId = usize;

pub(super) struct Transactions<'h> {
    /// The transactions in invocation order.
    pub(super) all: Vec<Transaction<'h>>,
    pub(super) keys: Vec<Key<'h>>,
}

pub(super) struct Transaction<'h> {
    /// The index in the history.
    pub(super) index: usize,
    pub(super) operation: &'h Operation,
}

/// One list, and all that transactions did with it.
pub(super) struct Key<'h> {
    pub(super) name: &'h Value,
    /// One entry for each transaction that used the key, in the order of their ids.
    pub(super) accesses: Vec<Access<'h>>,
    /// The origin of each element.
    pub(super) appends: BTreeMap<&'h Value, Append>,
}

/// The appends and reads of one transaction on one key. Only a successful transaction has reads.
pub(super) struct Access<'h> {
    pub(super) transaction: TransactionId,
    pub(super) appended: Vec<&'h Value>,
    pub(super) reads: Vec<Read<'h>>,
}

pub(super) struct Read<'h> {
    pub(super) list: &'h [Value],
    /// The number of elements that the same transaction had appended to the key before.
    pub(super) own_appends: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Append {
    /// An index into [`Key::accesses`].
    pub(super) access: usize,
    /// An index into [`Access::appended`].
    pub(super) ordinal: usize,
}

struct MicroOperation<'h> {
    key: &'h Value,
    action: Action<'h>,
}

enum Action<'h> {
    Append(&'h Value),
    Read(&'h [Value]),
}

impl<'h> Transactions<'h> {
    pub(super) fn parse(object: &Object<'h>) -> Result<Self, CheckError> {
        let mut transactions = Self { all: Vec::new(), keys: Vec::new() };
        let mut key_ids: BTreeMap<&Value, KeyId> = BTreeMap::new();
        for (index, operation) in object.operations() {
            let id = transactions.all.len();
            transactions.all.push(Transaction { index, operation });
            for MicroOperation { key: name, action } in micro_operations(object, index)? {
                let key = *key_ids.entry(name).or_insert(transactions.keys.len());
                if key == transactions.keys.len() {
                    transactions.keys.push(Key { name, accesses: Vec::new(), appends: BTreeMap::new() });
                }
                match action {
                    Action::Append(element) => transactions.add_append(object, id, key, element)?,
                    Action::Read(list) if matches!(operation.end, End::Ok { .. }) => {
                        let access = transactions.keys[key].open_access(id);
                        access.reads.push(Read { list, own_appends: access.appended.len() });
                    }
                    Action::Read(_) => {}
                }
            }
        }
        Ok(transactions)
    }

    pub(super) fn name(&self, id: TransactionId) -> String {
        transaction_name(self.all[id].index)
    }

    fn add_append(
        &mut self,
        object: &Object<'_>,
        id: TransactionId,
        key: KeyId,
        element: &'h Value,
    ) -> Result<(), CheckError> {
        let key = &mut self.keys[key];
        let access = key.open_access(id);
        let ordinal = access.appended.len();
        access.appended.push(element);
        // A client may retry a failed transaction with the same elements.
        let rival = key.writer(element).map(|writer| &self.all[writer.transaction]);
        match rival.filter(|rival| !rival.has_failed()) {
            None => _ = key.appends.insert(element, Append { access: key.accesses.len() - 1, ordinal }),
            Some(_) if self.all[id].has_failed() => {}
            Some(rival) => {
                let what = format!(
                    "{} was already appended to key {} ({}); give each append to a key its own element",
                    brief(element),
                    brief(key.name),
                    object.history.origin(rival.index)
                );
                return Err(unfit(object.history, self.all[id].index, Part::Asked, what));
            }
        }
        Ok(())
    }
}

impl Transaction<'_> {
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.operation.end, End::Fail { .. })
    }

    /// Returns the position of a successful response among the events.
    pub(super) fn acknowledged(&self) -> Option<u64> {
        self.operation.answered().filter(|_| !self.has_failed())
    }
}

impl<'h> Key<'h> {
    /// Returns the access that appended `element`.
    pub(super) fn writer(&self, element: &Value) -> Option<&Access<'h>> {
        self.appends.get(element).map(|append| &self.accesses[append.access])
    }

    /// Returns every read, with its access.
    pub(super) fn reads(&self) -> impl Iterator<Item = (&Access<'h>, &Read<'h>)> {
        self.accesses.iter().flat_map(|access| access.reads.iter().map(move |read| (access, read)))
    }

    /// Returns the elements of a transaction that used this key.
    pub(super) fn appended_by(&self, transaction: TransactionId) -> &[&'h Value] {
        let found = self.accesses.binary_search_by_key(&transaction, |access| access.transaction);
        &self.accesses[found.expect("the transaction used the key")].appended
    }

    /// Returns the access of the transaction that is being parsed.
    fn open_access(&mut self, transaction: TransactionId) -> &mut Access<'h> {
        if self.accesses.last().is_none_or(|access| access.transaction != transaction) {
            self.accesses.push(Access { transaction, appended: Vec::new(), reads: Vec::new() });
        }
        self.accesses.last_mut().expect("an access was added")
    }
}

impl MicroOperation<'_> {
    fn answers(&self, request: &Self) -> bool {
        self.key == request.key
            && match (&self.action, &request.action) {
                (Action::Append(element), Action::Append(requested)) => element == requested,
                (Action::Read(_), Action::Read(_)) => true,
                _ => false,
            }
    }
}

/// Returns the micro-operations of a successful response, or else of the invocation.
fn micro_operations<'h>(object: &Object<'h>, index: usize) -> Result<Vec<MicroOperation<'h>>, CheckError> {
    let parse_all = |part, value: &'h Value| -> Result<Vec<_>, CheckError> {
        let items = value
            .as_list()
            .ok_or_else(|| object.malformed(index, part, value, &format!("a list of {FORMS}")))?;
        items
            .iter()
            .map(|item| parse_one(part, item).ok_or_else(|| object.malformed(index, part, item, FORMS)))
            .collect()
    };
    let operation = &object.history.operations()[index];
    let requests = parse_all(Part::Asked, &operation.value)?;
    let End::Ok { value, .. } = &operation.end else { return Ok(requests) };
    let results = parse_all(Part::Answer, value)?;
    let is_answer = results.len() == requests.len()
        && results.iter().zip(&requests).all(|(result, request)| result.answers(request));
    if !is_answer {
        let expected = format!("the invoked {}, with the results of its reads", brief(&operation.value));
        return Err(object.malformed(index, Part::Answer, value, &expected));
    }
    Ok(results)
}

fn parse_one(part: Part, item: &Value) -> Option<MicroOperation<'_>> {
    let [Value::Text(f), key, rest @ ..] = item.as_list()? else { return None };
    let action = match (f.strip_prefix(':').unwrap_or(f), rest, part) {
        ("append", [element], _) => Action::Append(element),
        ("r", [list], _) => Action::Read(list.as_list_or_empty()?),
        ("r", [], Part::Asked) => Action::Read(&[]),
        _ => return None,
    };
    Some(MicroOperation { key, action })
}

const FORMS: &str = r#"["append", key, element] or ["r", key, list or null]"#;
