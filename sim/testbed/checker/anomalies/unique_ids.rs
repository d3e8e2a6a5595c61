//! Checks that no two successful operations generated the same id.

use std::collections::BTreeMap;

use super::anomaly::{AnomalyKind, transaction_name};
use super::findings::{Findings, brief};
use super::object::Object;
use crate::checker::history::End;
use crate::checker::named::{CheckError, Part};
use crate::checker::value::Value;

pub(super) fn check(object: &Object<'_>, findings: &mut Findings) -> Result<(), CheckError> {
    let mut owners: BTreeMap<&Value, usize> = BTreeMap::new();
    for (index, operation) in object.operations() {
        if operation.f != "generate" {
            return Err(object.unsupported(index, "generate"));
        }
        let End::Ok { value: id, .. } = &operation.end else { continue };
        if *id == Value::Null {
            return Err(object.malformed(index, Part::Answer, id, "the generated id"));
        }
        let owner = *owners.entry(id).or_insert(index);
        if owner != index {
            findings.add(AnomalyKind::DuplicateId, &[owner, index], &|| {
                format!(
                    "{} and {} both got the id {}",
                    transaction_name(owner),
                    transaction_name(index),
                    brief(id)
                )
            });
        }
    }
    findings.operations += object.success_count();
    Ok(())
}
