use std::collections::BTreeSet;

/// An ordered set that allocates nothing for a single element.
#[derive(Debug, Default, PartialEq)]
pub(crate) enum SmallSet<T> {
    #[default]
    Empty,
    One(T),
    /// At least two elements, so that equal sets compare equal.
    #[expect(clippy::box_collection, reason = "most sets are small, and there are many")]
    Many(Box<BTreeSet<T>>),
}

impl<T: Copy + Ord> SmallSet<T> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::One(_) => 1,
            Self::Many(set) => set.len(),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = T> {
        let (one, many) = match self {
            Self::Empty => (None, None),
            Self::One(one) => (Some(one), None),
            Self::Many(set) => (None, Some(&**set)),
        };
        one.into_iter().chain(many.into_iter().flatten()).copied()
    }

    /// Returns the first element that is not below `start`.
    pub(crate) fn first_from(&self, start: T) -> Option<T> {
        match self {
            Self::Empty => None,
            Self::One(one) => Some(*one).filter(|one| *one >= start),
            Self::Many(set) => set.range(start..).next().copied(),
        }
    }

    pub(crate) fn insert(&mut self, element: T) {
        match self {
            Self::Empty => *self = Self::One(element),
            Self::One(one) if *one == element => {}
            Self::One(one) => *self = Self::Many(Box::new(BTreeSet::from([*one, element]))),
            Self::Many(set) => drop(set.insert(element)),
        }
    }

    /// Returns true if the set contained the element.
    pub(crate) fn remove(&mut self, element: T) -> bool {
        match self {
            Self::One(one) if *one == element => *self = Self::Empty,
            Self::Many(set) if set.contains(&element) => {
                set.remove(&element);
                if let (1, Some(one)) = (set.len(), set.first()) {
                    *self = Self::One(*one);
                }
            }
            Self::Empty | Self::One(_) | Self::Many(_) => return false,
        }
        true
    }
}
