//! Tests of the access state: its commands, its limits, and its copies.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};

use super::error::{IDENTITIES_MAX, TOKENS_MAX};
use super::{
    ADMIN, AccessAnswer, AccessCommand, AccessError, AccessQuery, AccessState, Action, Allotment, Identity,
    JwtAlgorithm, JwtIssuer, JwtKey, Pattern, Right, TokenId,
};
use crate::catalog::{Catalog, CatalogError, CatalogState};
use crate::events::TopicConfig;
use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::{Hash, Nanos, Timestamp};

fn hash(number: usize) -> Hash {
    Hash::of(&number.to_le_bytes())
}

fn with(action: Action, topics: &str, groups: &str) -> Identity {
    let right = Right { action, topics: Pattern(topics.into()), groups: Pattern(groups.into()) };
    Identity { rights: vec![right], ..Identity::default() }
}

fn run(state: &mut AccessState, command: AccessCommand) -> AccessAnswer {
    state.execute(command, Timestamp::from_nanos(100))
}

fn add(number: usize, name: &str, lifetime_ns: Option<u64>) -> AccessCommand {
    let identity = Some(with(Action::Read, "a*", "*"));
    let lifetime = lifetime_ns.map(Nanos::from_nanos);
    AccessCommand::AddToken { hash: hash(number), name: name.into(), identity, lifetime }
}

/// Returns a state at both limits, whose first token expires at 101 ns.
fn full() -> AccessState {
    let mut state = AccessState::default();
    for number in 0..TOKENS_MAX {
        let command = add(number, &format!("user-{}", number % IDENTITIES_MAX), (number == 0).then_some(1));
        run(&mut state, command).expect("it is within the limits");
    }
    state
}

#[test]
fn a_right_covers_only_its_action_topics_and_groups() {
    let consumer = with(Action::Consume, "orders*", "billing");
    assert!(consumer.may(Action::Consume, "orders.eu", Some("billing")));
    assert!(!consumer.may(Action::Consume, "orders.eu", Some("billing2")));
    assert!(!consumer.may(Action::Consume, "order", Some("billing")));
    assert!(!consumer.may(Action::Read, "orders", Some("billing")));
    assert!(!consumer.may_everywhere(Action::Consume, Some("billing")));

    let of_groups = with(Action::Manage, "orders", "b*");
    assert!(of_groups.may(Action::Consume, "orders", Some("billing")));
    assert!(
        !of_groups.may(Action::Publish, "orders", None) && !of_groups.may(Action::Manage, "orders", None)
    );

    let publisher = with(Action::Publish, "orders", "*");
    assert!(publisher.sees_topic("orders") && !publisher.sees_group("orders", "billing"));
    assert!(!Identity::default().sees_topic("orders"));
}

#[test]
fn an_invalid_identity_is_refused_and_changes_nothing() {
    let mut state = AccessState::default();
    let long = "x".repeat(256);
    let many =
        Identity { rights: vec![with(Action::Read, "a", "*").rights.remove(0); 33], ..Identity::admin() };
    for (name, identity) in [
        ("", Identity::admin()),
        ("two\nlines", Identity::admin()),
        ("a", with(Action::Read, "", "*")),
        ("a", with(Action::Read, "a*b", "*")),
        ("a", with(Action::Read, "*", &long)),
        ("a", with(Action::Publish, "*", "group")),
        ("a", many),
    ] {
        let answer = run(&mut state, AccessCommand::SetIdentity { name: name.into(), identity });
        assert!(matches!(answer, Err(AccessError::Invalid(_))), "{name:?}: {answer:?}");
    }
    assert_eq!(state, AccessState::default());
}

#[test]
fn enabling_can_be_repeated_only_with_the_same_token() {
    let mut state = AccessState::default();
    let first = run(&mut state, AccessCommand::Enable { hash: hash(1) });
    assert!(state.is_enabled() && state.token(&hash(1)).is_some_and(|token| token.identity == ADMIN));
    assert_eq!(run(&mut state, AccessCommand::Enable { hash: hash(1) }), first);
    assert_eq!(run(&mut state, AccessCommand::Enable { hash: hash(2) }), Err(AccessError::AlreadyEnabled));
}

#[test]
fn neither_enabling_nor_recovery_promotes_an_existing_token() {
    let mut state = AccessState::default();
    run(&mut state, add(1, ADMIN, None)).expect("a reader with the administrator's name");
    let mut enabled = state.clone();
    run(&mut enabled, AccessCommand::Enable { hash: hash(2) }).expect("the reader gives way");
    assert_eq!(enabled.tokens().values().map(|token| token.hash).collect::<Vec<_>>(), [hash(2)]);
    run(&mut state, AccessCommand::Recover { hash: hash(3) }).expect("it cannot fail");
    assert_eq!(state.tokens().values().map(|token| token.hash).collect::<Vec<_>>(), [hash(3)]);
}

#[test]
fn a_token_ends_with_its_revocation_or_its_identity() {
    let mut state = AccessState::default();
    for (number, name) in [(1, "a"), (2, "a"), (3, "b"), (4, "b")] {
        run(&mut state, add(number, name, None)).expect("a new token");
    }
    let id = TokenId::parse(&TokenId::of(&hash(3)).to_string()).expect("its own text");
    assert!(run(&mut state, AccessCommand::RevokeToken(id)).is_ok_and(|token| token.is_some()));
    run(&mut state, AccessCommand::DeleteIdentity { name: "a".into() }).expect("it cannot fail");
    assert_eq!(state.tokens().values().map(|token| token.hash).collect::<Vec<_>>(), [hash(4)]);

    let mut same_id = *hash(4).as_bytes();
    same_id[31] ^= 1;
    assert_eq!(state.token(&Hash::from_bytes(same_id)), None);
}

#[test]
fn an_allotment_is_copied_and_ends_with_the_next_version_of_its_identity() {
    let name = String::from("a");
    let allotment = Allotment::new(5, 1);
    let add_with = |allotment| AccessCommand::AddAllottedToken {
        hash: hash(1),
        name: name.clone(),
        identity: Identity::default(),
        allotment,
        lifetime: None,
    };
    let replace = AccessCommand::SetIdentity { name: name.clone(), identity: Identity::default() };
    for change in [replace, AccessCommand::DeleteIdentity { name: name.clone() }] {
        let mut state = AccessState::default();
        run(&mut state, add_with(allotment)).expect("the identity is new");
        assert_eq!(
            run(&mut state, add_with(Allotment::new(6, 1))),
            Err(AccessError::IdentityDiffers(name.clone()))
        );
        let mut copy = AccessState::default();
        copy.load(&state.page(&AccessQuery::default(), true));
        assert_eq!(copy.allotment(&name), allotment);
        run(&mut state, change).expect("the change is valid");
        assert_eq!(state.allotment(&name), Allotment::default());
    }
}

#[test]
fn a_late_retry_does_not_bring_a_revoked_token_back() {
    let mut state = AccessState::default();
    for number in 0..=2 * TOKENS_MAX {
        run(&mut state, add(number, "a", None)).expect("a new token");
        run(&mut state, AccessCommand::DeleteIdentity { name: "a".into() }).expect("it cannot fail");
    }
    assert_eq!(run(&mut state, add(TOKENS_MAX, "a", None)), Err(AccessError::TokenExists));
    assert_eq!((state.identities().len(), state.revoked.len()), (0, TOKENS_MAX + 1));
}

#[test]
fn only_expiry_and_recovery_make_room_at_the_limits() {
    let mut state = full();
    assert_eq!(run(&mut state, add(TOKENS_MAX, "other", None)), Err(AccessError::TooManyIdentities));
    assert_eq!(run(&mut state, add(TOKENS_MAX, "user-1", None)), Err(AccessError::TooManyTokens));
    assert!(state.execute(add(TOKENS_MAX, "user-1", None), Timestamp::from_nanos(101)).is_ok());
    assert_eq!(state.token(&hash(0)), None);
    assert!(run(&mut state, AccessCommand::Recover { hash: Hash::ZERO }).is_ok());
}

#[test]
fn pages_and_snapshot_slices_add_up_to_the_state() {
    let mut state = CatalogState { access: full(), ..CatalogState::default() };
    for number in 0..5000 {
        run(&mut state.access, AccessCommand::RevokeToken(TokenId::of(&hash(number))))
            .expect("it cannot fail");
        state.create(format!("topic-{number}"), 1, TopicConfig::default()).expect("a new topic");
    }
    let mut copy = AccessState::default();
    let mut query = Some(AccessQuery::default());
    let mut pages = 0;
    while let Some(page) = query.map(|query| state.access.page(&query, true)) {
        copy.load(&page);
        (query, pages) = (page.next, pages + 1);
    }
    assert!(pages > 1 && copy == state.access);
    assert!(state.access.page(&AccessQuery::unless_at(copy.revision()), true).rows.is_empty());

    Catalog.migrate(&mut state, Schema::FIRST, Catalog::SCHEMA);
    let mut restored = CatalogState::default();
    let mut cursor = Some(Cursor::START);
    while let Some(from) = cursor {
        let mut slice = Vec::new();
        cursor = Catalog.snapshot(&state, from, &mut slice);
        Catalog.restore(&mut restored, Catalog::SCHEMA, &slice).expect("its own slice");
    }
    assert!(restored == state);
}

#[test]
fn schema_1_refuses_access_commands_and_keeps_its_snapshot() {
    let mut state = CatalogState::default();
    let body = AccessCommand::Enable { hash: hash(1) }.body();
    assert_eq!(state.apply(&body, Timestamp::default()), Err(CatalogError::Malformed));
    let mut slice = Vec::new();
    assert_eq!(Catalog.snapshot(&state, Cursor::START, &mut slice), None);
    let hex: String = slice.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "08000000000000000000000000000000");

    Catalog.migrate(&mut state, Schema::FIRST, Catalog::SCHEMA);
    assert!(state.apply(&body, Timestamp::default()).is_ok() && state.access.is_enabled());
}

#[test]
fn a_rotation_replaces_only_the_keys_that_preceded_its_fetch() {
    let issuer = |byte: u8| JwtIssuer {
        issuer: "i".into(),
        audience: "a".into(),
        keys: vec![JwtKey { id: String::new(), algorithm: JwtAlgorithm::EdDsa([byte; 32]) }],
    };
    let follow = |url: &str, old: Option<u8>, new: u8| AccessCommand::FollowJwtKeys {
        issuer: issuer(new),
        url: url.into(),
        replaces: old.map(issuer),
    };
    let mut state = AccessState::default();
    for (command, key, url) in [
        (follow("u", None, 1), Some(1), Some("u")),
        (follow("u", Some(1), 2), Some(2), Some("u")),
        (follow("u", Some(1), 3), Some(2), Some("u")),
        (follow("other", Some(2), 3), Some(2), Some("u")),
        (AccessCommand::SetJwtIssuer(Some(issuer(2))), Some(2), None),
        (follow("u", Some(2), 3), Some(2), None),
        (AccessCommand::SetJwtIssuer(None), None, None),
        (follow("u", Some(2), 3), None, None),
    ] {
        run(&mut state, command).unwrap();
        assert_eq!(state.jwt_issuer(), key.map(issuer).as_ref());
        assert_eq!(state.jwt_keys_url(), url);
        let mut copy = AccessState::default();
        copy.load(&state.page(&AccessQuery::default(), true));
        assert_eq!(copy, state);
    }
}

#[test]
fn enabling_ends_the_administrators_that_anybody_could_have_made() {
    let admin = |number, name: &str| AccessCommand::AddToken {
        hash: hash(number),
        name: name.into(),
        identity: Some(Identity { accepts_certificate: true, ..Identity::admin() }),
        lifetime: None,
    };
    let mut state = AccessState::default();
    for command in [admin(1, "leftover"), admin(2, ADMIN), add(3, "shop", None)] {
        run(&mut state, command).unwrap();
    }
    let mut replayed = state.clone();
    replayed.execute_under(Schema(3), AccessCommand::Enable { hash: hash(4) }, Timestamp::default()).unwrap();
    assert_eq!(replayed.tokens().len(), 4, "an old entry keeps its meaning");

    for command in [
        AccessCommand::Enable { hash: hash(4) },
        AccessCommand::Disable,
        AccessCommand::Enable { hash: hash(4) },
    ] {
        run(&mut state, command).unwrap();
    }
    assert_eq!([1, 2, 3, 4].map(|number| state.token(&hash(number)).is_some()), [false, false, true, true]);
    assert_eq!(state.identities().len(), 2);
    assert_eq!(state.identities().get(&ADMIN.to_string()), Some(&Identity::admin()));
}

#[test]
fn a_restore_turns_checking_on_although_no_administrator_has_a_token() {
    let mut state = AccessState::default();
    run(&mut state, AccessCommand::Restore(super::SavedAccess::Enabled)).unwrap();
    assert!(state.is_enabled());
}

#[test]
fn a_key_set_may_be_large_from_schema_4_on() {
    let key = JwtKey { id: String::new(), algorithm: JwtAlgorithm::EdDsa([1; 32]) };
    let issuer = JwtIssuer { issuer: "i".into(), audience: "a".into(), keys: vec![key; 200] };
    let command = AccessCommand::SetJwtIssuer(Some(issuer));
    let mut state = AccessState::default();
    let refusal = state.execute_under(Schema(3), command.clone(), Timestamp::default()).unwrap_err();
    assert_eq!(refusal.to_string(), "a key set must have 1 to 16 keys");
    run(&mut state, command).unwrap();
}

#[test]
fn the_right_to_monitor_shows_no_topic() {
    let monitor = with(Action::Monitor, "*", "*");
    assert!(monitor.may_everywhere(Action::Monitor, None));
    assert!(!monitor.sees_topic("orders") && !monitor.may_fetch("orders"));
    assert!(with(Action::Monitor, "orders", "*").check("prometheus").is_err());
}
