//! The text by which a client names a delivery, on any node and in any front end.

use std::fmt::Write as _;

use chronon_broker::api::Membership;
use chronon_core::types::Op;
use chronon_db::events::{GrantId, MemberId};

/// Formats a delivery id: partition, position in the ready sequence, op of the grant, attempt,
/// member and consumer group.
pub(crate) fn delivery_id(of: &Membership, grant: GrantId, attempt: u32) -> String {
    let Membership { partition, group, member } = of;
    let mut id = String::with_capacity(DELIVERY_ID_BYTES + group.len());
    let written = write!(id, "{partition}.{}.{}.{attempt}.{:x}.{group}", grant.seq, grant.op.get(), member.0);
    written.expect("writing to a string cannot fail");
    id
}

/// Returns the parts of a delivery's id before and after its sequence number.
pub(crate) fn delivery_id_ends(membership: &Membership, granted: Op, attempt: u32) -> [String; 2] {
    let Membership { partition, group, member } = membership;
    [format!("{partition}."), format!(".{}.{attempt}.{:x}.{group}", granted.get(), member.0)]
}

/// Parses a delivery id into its member, grant and attempt.
pub(crate) fn read_delivery_id(id: &str) -> Option<(Membership, GrantId, u32)> {
    let mut parts = id.splitn(6, '.');
    let partition = parts.next()?.parse().ok()?;
    let seq = parts.next()?.parse().ok()?;
    let op = parts.next()?.parse().ok().map(Op::new)?;
    let attempt = parts.next()?.parse().ok()?;
    let member = MemberId(u128::from_str_radix(parts.next()?, 16).ok()?);
    let group = parts.next()?.to_owned();
    Some((Membership { partition, group, member }, GrantId { op, seq }, attempt))
}

/// The typical length of a delivery id, without the group's name.
const DELIVERY_ID_BYTES: usize = 64;
pub(crate) const DELIVERY_ID_BYTES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::{GrantId, MemberId, Membership, Op, delivery_id, read_delivery_id};

    #[test]
    fn a_delivery_id_round_trips_for_any_group_name() {
        for group in ["g", "a.b.c", "7", "gruppe ü"] {
            let of = Membership { partition: 1000, group: group.to_owned(), member: MemberId(u128::MAX - 1) };
            let grant = GrantId { op: Op::new(9), seq: u64::MAX };
            let id = delivery_id(&of, grant, 3);
            assert_eq!(read_delivery_id(&id), Some((of, grant, 3)), "{id}");
        }
        for nonsense in ["", "1", "1.2.3", "1.2.3.1.zz.g", "1.2.x.1.a.g", "-.1.1.1.a.g"] {
            assert_eq!(read_delivery_id(nonsense), None, "{nonsense}");
        }
    }
}
