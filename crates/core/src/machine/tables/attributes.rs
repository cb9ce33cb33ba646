use std::collections::BTreeMap;

use ferry_types::TaskId;

use crate::machine::collections::FixedHash;
use crate::machine::collections::IdSet;
use crate::machine::task::Task;

/// Finds tasks by type, key and label.
///
/// The index stores hashes of 16 bits in place of the attributes, so that it stays small even if
/// each task has its own key. The sets may therefore contain tasks with other attributes.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct AttributeIndex(BTreeMap<u16, IdSet>);

#[derive(Clone, Copy)]
pub(crate) enum Attribute<'a> {
    Type(&'a str),
    Key(&'a str),
    Label(&'a str, &'a str),
}

impl AttributeIndex {
    /// Returns the tasks that may have this attribute, or `None` if no task has it.
    pub(crate) fn get(&self, attribute: Attribute<'_>) -> Option<&IdSet> {
        self.0.get(&hash(attribute))
    }

    pub(super) fn insert(&mut self, id: TaskId, task: &Task) {
        for attribute in attributes(task) {
            self.0.entry(hash(attribute)).or_default().insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: TaskId, task: &Task) {
        for attribute in attributes(task) {
            let hash = hash(attribute);
            let Some(ids) = self.0.get_mut(&hash) else { continue };
            ids.remove(id);
            if ids.first().is_none() {
                self.0.remove(&hash);
            }
        }
    }
}

fn attributes(task: &Task) -> impl Iterator<Item = Attribute<'_>> {
    let task_type = task.task_type().map(Attribute::Type);
    let key = task.key().map(Attribute::Key);
    let labels = task.labels().map(|(name, value)| Attribute::Label(name, value));
    task_type.into_iter().chain(key).chain(labels)
}

fn hash(attribute: Attribute<'_>) -> u16 {
    let hash = FixedHash::default();
    let hash = match attribute {
        Attribute::Type(task_type) => hash.number(0).text(task_type),
        Attribute::Key(key) => hash.number(1).text(key),
        Attribute::Label(name, value) => hash.number(2).text(name).text(value),
    };
    let [first, second, ..] = hash.finish().to_le_bytes();
    u16::from_le_bytes([first, second])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the release of format level 1.
    #[test]
    fn the_hash_never_changes() {
        let attributes =
            [Attribute::Type("welcome"), Attribute::Key("Zoë"), Attribute::Label("team", "mail")];
        assert_eq!(attributes.map(hash), [12109, 14576, 11964]);
    }
}
