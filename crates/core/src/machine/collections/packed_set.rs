use std::collections::BTreeMap;

const CHUNK_MAX: usize = 64;
const GROWTH: usize = 16;

/// An ordered set for items that mostly arrive in ascending order, which would leave the nodes of a
/// `BTreeSet` half empty.
#[derive(Debug)]
pub(crate) struct PackedSet<T> {
    /// Sorted chunks, each under an upper bound of its items. None is empty.
    chunks: BTreeMap<T, Vec<T>>,
    /// The items above all bounds.
    last: Vec<T>,
    len: usize,
}

impl<T> Default for PackedSet<T> {
    fn default() -> Self {
        Self { chunks: BTreeMap::new(), last: Vec::new(), len: 0 }
    }
}

impl<T: PartialEq> PartialEq for PackedSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T> PackedSet<T> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.values().flatten().chain(&self.last)
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<T: Copy + Ord> PackedSet<T> {
    pub(crate) fn first(&self) -> Option<&T> {
        self.chunks.first_key_value().map_or(&self.last, |(_, chunk)| chunk).first()
    }

    pub(crate) fn insert(&mut self, item: T) {
        let (_, chunk) = self.chunk_for(&item);
        let is_last = chunk.last().is_none_or(|last| *last < item);
        let found = if is_last { Err(chunk.len()) } else { chunk.binary_search(&item) };
        let Err(position) = found else { return };
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(GROWTH.min(CHUNK_MAX - chunk.len()));
        }
        chunk.insert(position, item);
        if chunk.len() == CHUNK_MAX {
            // The next items probably follow this one.
            let lower: Vec<T> = chunk.drain(..position.max(CHUNK_MAX / 2)).collect();
            self.chunks.insert(lower[lower.len() - 1], lower);
        }
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, item: &T) {
        let (bound, chunk) = self.chunk_for(item);
        let found = if chunk.first() == Some(item) { Ok(0) } else { chunk.binary_search(item) };
        let Ok(position) = found else { return };
        chunk.remove(position);
        match bound {
            Some(bound) if chunk.is_empty() => drop(self.chunks.remove(&bound)),
            Some(_) if chunk.capacity() > GROWTH.max(4 * chunk.len()) => chunk.shrink_to_fit(),
            Some(_) | None => {}
        }
        self.len -= 1;
    }

    fn chunk_for(&mut self, item: &T) -> (Option<T>, &mut Vec<T>) {
        if self.last.first().is_none_or(|first| item < first)
            && let Some((bound, chunk)) = self.chunks.range_mut(item..).next()
        {
            return (Some(*bound), chunk);
        }
        (None, &mut self.last)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::FixedHash;
    use super::*;

    #[test]
    fn it_equals_a_tree_while_it_grows_and_shrinks() {
        let (mut set, mut tree) = (PackedSet::default(), BTreeSet::new());
        for step in 0..24_000 {
            let random = FixedHash::default().number(step).finish();
            let item = random % 400;
            if (random >> 32) % 4 < [4, 2, 0][step as usize / 2_000 % 3] {
                set.insert(item);
                tree.insert(item);
            } else {
                set.remove(&item);
                tree.remove(&item);
            }
            assert_eq!((set.first(), set.len()), (tree.first(), tree.len()));
            assert!(step % 20 > 0 || set.iter().eq(&tree));
        }
    }
}
