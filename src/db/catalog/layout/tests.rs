//! Splits, routes and dedicated groups in the catalog.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::{Layout, LayoutCommand, LayoutError};
use crate::catalog::{Catalog, CatalogCommand, CatalogError, CatalogState, ChangeAnswer, Topic, TopicChange};
use crate::events::{Due, EventName, NewEvent, SplitKey, TopicConfig};
use crate::placement::{Change, Members, NodeReport, PlacementCommand, PlacementError};
use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::{ClusterId, GroupId, GroupInit, NodeId, Protocol, Timestamp};

type Changed = Result<(Topic, Layout), LayoutError>;

fn with_topic(partitions: u32) -> CatalogState {
    let mut state = CatalogState::default();
    state.create("t".to_string(), partitions, TopicConfig::default()).expect("a new topic");
    state
}

/// Turns placement on for one node with the groups 4 and 5, and founds 100 and 101.
fn place(state: &mut CatalogState) {
    let voters = vec![NodeId::new(1)];
    let change = Change::Configure {
        replicas: Some(1),
        replicas_per_node: Some(4),
        replace_after: None,
        move_rate: None,
        zones: Vec::new(),
    };
    let group = |id| {
        let init = GroupInit {
            cluster: ClusterId::new(1),
            group: GroupId::new(id),
            kind: "events".to_string(),
            voters: voters.clone(),
            sessions_max: 16,
            archive: None,
        };
        (init, Protocol::Vsr, Members { voters: voters.clone(), ..Members::default() })
    };
    let enable = PlacementCommand::Change { change, nodes: voters.clone(), groups: 2 };
    let confirm = PlacementCommand::Report(NodeReport {
        node: voters[0],
        version: 2,
        reads_logs: false,
        has_lost_disk: false,
        addresses: Vec::new(),
    });
    for command in
        [enable, PlacementCommand::Adopt(vec![group(4), group(5)]), confirm, PlacementCommand::Grow]
    {
        state.placement.execute(command, &BTreeMap::new()).expect("a valid command");
    }
}

fn begin(state: &mut CatalogState, from: u32, parents: &[u32]) -> Changed {
    state.change_layout(LayoutCommand::BeginSplit {
        name: "t".to_string(),
        number: 1,
        from,
        parents: parents.to_vec(),
        moves_keys: false,
    })
}

fn end(state: &mut CatalogState, from: u32) -> Changed {
    state.change_layout(LayoutCommand::EndSplit { name: "t".to_string(), number: 1, from })
}

fn split(state: &mut CatalogState, from: u32, parents: &[u32]) -> Layout {
    begin(state, from, parents).and_then(|_| end(state, from)).expect("a valid split").1
}

fn groups(layout: &Layout) -> Vec<u32> {
    layout.groups.values().map(|group| group.get()).collect()
}

#[test]
fn repeated_and_delayed_commands_split_once() {
    let mut state = with_topic(2);
    let begun = begin(&mut state, 2, &[1]);
    assert_eq!(begin(&mut state, 2, &[1]), begun);
    assert_eq!(begin(&mut state, 2, &[0]), Err(LayoutError::OtherCount { expected: 2, actual: 3 }));
    assert_eq!(begin(&mut state, 3, &[0]), Err(LayoutError::Pending));
    assert_eq!(end(&mut state, 2).map(|(topic, _)| topic.partitions), Ok(3));
    let next = begin(&mut state, 3, &[0]);
    assert_eq!([begin(&mut state, 2, &[1]), end(&mut state, 2)], [next.clone(), next]);
    assert!(
        state.create("t".to_string(), 2, TopicConfig::default()).is_ok(),
        "a program may still declare it"
    );
}

#[test]
fn a_split_beyond_a_limit_is_refused() {
    let mut state = with_topic(1);
    for parents in [&[][..], &[1], &[0, 0]] {
        assert_eq!(begin(&mut state, 1, parents), Err(LayoutError::BadParents));
    }
    for from in 1..=16 {
        split(&mut state, from, &[from - 1]);
    }
    assert_eq!(begin(&mut state, 17, &[16]), Err(LayoutError::TooDeep(16)));
    assert_eq!(begin(&mut with_topic(999), 999, &[0, 1]), Err(LayoutError::TooWide(1001)));
}

#[test]
fn two_doublings_give_each_partition_a_quarter_of_the_keys() {
    let mut state = with_topic(1);
    let mut counts = BTreeMap::<_, u32>::new();
    split(&mut state, 1, &[0]);
    let layout = split(&mut state, 2, &[0, 1]);
    for number in 0..4000 {
        let name = EventName { partition_key: Default::default(), message_id: format!("e{number}") };
        let key = SplitKey::of(&NewEvent {
            name,
            ordering_key: Default::default(),
            due: Due::In(0),
            expires: None,
            payload: Vec::new().into(),
            meta: Vec::new(),
            allow_duplicate: false,
        });
        *counts
            .entry(core::iter::successors(Some(0), |at| layout.child_with(*at, key)).last())
            .or_default() += 1;
    }
    assert!(counts.values().all(|count| (900..1100).contains(count)), "{counts:?}");
}

#[test]
fn new_partitions_go_to_the_emptiest_groups_and_old_ones_stay() {
    let mut state = with_topic(2);
    place(&mut state);
    assert_eq!(groups(&split(&mut state, 2, &[0])), [100]);
    state.create("u".to_string(), 5, TopicConfig::default()).expect("a new topic");
    assert_eq!(groups(&state.layout(2)), [101, 4, 5, 100, 101]);
    assert_eq!(state.partitions_by_group().into_values().collect::<Vec<_>>(), [2; 4]);
    let mut restored = CatalogState::default();
    let mut chunk = Vec::new();
    assert!(Catalog.snapshot(&state, Cursor::START, &mut chunk).is_none());
    Catalog.restore(&mut restored, Schema::FIRST, &chunk).expect("its own snapshot");
    assert_eq!(restored, state);
}

#[test]
fn dedicated_groups_are_founded_with_their_partitions_and_retired_with_their_topic() {
    let mut state = CatalogState::default();
    let name = || "t".to_string();
    let create = |partitions| LayoutCommand::CreateDedicated {
        name: name(),
        partitions,
        config: TopicConfig::default(),
        protocol: Some(Protocol::Raft),
    };
    assert_eq!(state.change_layout(create(2)), Err(PlacementError::Off.into()));
    place(&mut state);
    let before = state.clone();
    assert!(matches!(
        state.change_layout(create(100)),
        Err(LayoutError::Placement(PlacementError::NoRoom { .. }))
    ));
    assert_eq!(state, before);
    let created = state.change_layout(create(2));
    assert_eq!(state.change_layout(create(2)), created);
    assert_eq!(groups(&split(&mut state, 2, &[0])), [102, 103, 104]);
    assert_eq!(state.placement.groups[&GroupId::new(104)].protocol, Protocol::Raft);
    for command in
        [CatalogCommand::Delete { name: name() }, CatalogCommand::Remove { name: name(), number: 1 }]
    {
        state.execute(command).expect("the topic exists");
    }
    assert_eq!(state.placement.groups, before.placement.groups);
}

#[test]
fn a_token_base_needs_schema_3_and_lasts_as_long_as_its_topic() {
    let name = || "t".to_string();
    let create = TopicChange::create_restored(name(), 1, None, 77, None);
    let mut state = CatalogState { schema: Schema(2), ..CatalogState::default() };
    assert_eq!(state.apply(&create.body(), Timestamp::default()), Err(CatalogError::Malformed));
    state.schema = Schema(3);
    let Ok(ChangeAnswer::Changed(entry)) = state.change_topic(create.clone(), Default::default()) else {
        panic!("a new topic")
    };
    assert_eq!(entry.token_base, 77);
    let exists = CatalogError::Exists { name: name(), partitions: 1 };
    assert_eq!(state.change_topic(create, Default::default()), Ok(ChangeAnswer::Refused(exists.into())));

    let mut slice = Vec::new();
    assert!(Catalog.snapshot(&state, Cursor::START, &mut slice).is_none());
    let mut restored = CatalogState::default();
    Catalog.restore(&mut restored, Schema(3), &slice).expect("the catalog restores its own slice");
    assert_eq!((&restored.token_bases, &restored.layouts), (&state.token_bases, &state.layouts));

    state.execute(CatalogCommand::Delete { name: name() }).expect("the topic exists");
    state.execute(CatalogCommand::Remove { name: name(), number: 1 }).expect("the topic is being deleted");
    assert!(state.token_bases.is_empty());
}
