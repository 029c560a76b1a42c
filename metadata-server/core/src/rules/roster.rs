//! Looks up which node an incarnation number belongs to, once for each command or query.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use dfs_proto::v1;
use dfs_types::Incarnation;

use crate::kv::KvRead;
use crate::rows::incarnations::Incarnations;
use crate::rows::nodes::Nodes;
use crate::rows::{self, Kind, RowError, Tail};

/// The incarnation on which a copy is, and its node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The incarnation number, by which locations name it.
    pub number: u32,
    pub node_id: String,
    pub incarnation: Incarnation,
    pub address: String,
    pub domain: String,
    pub zone: String,
    /// As in [`dfs_proto::v1::NodeRow::device`].
    pub device: u64,
    pub state: v1::NodeState,
    /// The incarnation is the node's current one.
    pub current: bool,
    /// Position of the incarnation's registration.
    pub since: u64,
}

impl Holder {
    /// Whether a copy here counts if it is not doubted. Copies on a node that drains do not count, because they
    /// are to be replaced, but they can be read.
    pub fn counts(&self) -> bool {
        self.current && matches!(self.state, v1::NodeState::Up | v1::NodeState::Suspect)
    }

    /// Whether copies here can be read but are to be replaced.
    pub fn leaves(&self) -> bool {
        self.current && self.state == v1::NodeState::Draining
    }

    /// Whether copies here can be read now, as far as the state knows.
    pub fn is_read(&self) -> bool {
        self.counts() || self.leaves()
    }

    /// Whether a receipt may add a copy here. The node may have gone down since it gave the receipt. Then the
    /// copy is noted, and counts when the node is back.
    pub fn accepts(&self) -> bool {
        self.current && matches!(self.state, v1::NodeState::Up | v1::NodeState::Suspect | v1::NodeState::Down)
    }
}

#[derive(Default)]
pub(crate) struct Roster {
    incarnations: BTreeMap<u32, Holder>,
}

impl Roster {
    pub fn holder(&mut self, kv: &dyn KvRead, number: u32) -> Result<&Holder, RowError> {
        match self.incarnations.entry(number) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => Ok(entry.insert(load(kv, number)?)),
        }
    }

    /// Several at once.
    pub fn holders<'a, I>(
        &'a mut self,
        kv: &dyn KvRead,
        numbers: I,
    ) -> Result<impl Iterator<Item = &'a Holder> + use<'a, I>, RowError>
    where
        I: Iterator<Item = u32> + Clone,
    {
        for number in numbers.clone() {
            self.holder(kv, number)?;
        }
        let known = &self.incarnations;
        Ok(numbers.map(move |number| &known[&number]))
    }

    /// Forgets what it knows, after a command changed a node.
    pub fn clear(&mut self) {
        self.incarnations.clear();
    }
}

fn load(kv: &dyn KvRead, number: u32) -> Result<Holder, RowError> {
    let row = rows::must_get::<Incarnations>(kv, &number)?;
    let name = Tail(row.node_id);
    let node = rows::get::<Nodes>(kv, &name)?.unwrap_or_default();
    let incarnation = Incarnation::from_slice(&row.id)
        .map_err(|error| RowError::inconsistent(Kind::Incarnation, error.to_string()))?;
    let current = !row.retired && node.incarnation_number == number;
    let state = if current { node.state() } else { v1::NodeState::Removed };
    Ok(Holder {
        number,
        node_id: name.0,
        incarnation,
        address: node.address,
        domain: node.domain,
        zone: node.zone,
        device: node.device,
        state,
        current,
        since: row.since,
    })
}
