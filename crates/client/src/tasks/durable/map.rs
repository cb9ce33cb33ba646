//! Concurrent branches, each with its own names for steps.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use serde_json::Value;

use super::matching::{digest, sorted_json};
use super::pass::{Pass, check_outside_run};
use super::recorder::unrecordable;
use super::turns::{Turn, repeated_name};
use crate::tasks::{Context, TaskError};

/// A longer key is replaced by its digest, so that the names of steps have room.
const KEY_BYTES_MAX: usize = 64;

tokio::task_local! {
    /// The prefix of the branch that is being polled.
    static BRANCH: String;
}

/// The options of [`Context::map_with`].
#[must_use]
#[non_exhaustive]
pub struct MapOptions<I> {
    key: Key<I>,
    limit: usize,
}

enum Key<I> {
    Json(fn(&I) -> serde_json::Result<Value>),
    Own(Box<dyn Fn(&I) -> String + Send + Sync>),
}

/// The maps of a pass.
#[derive(Debug, Default)]
pub(super) struct Maps {
    /// The name and the first turn of each open map, by its prefix.
    open: BTreeMap<String, (String, Turn)>,
    /// The prefixes of the branches that have begun and not ended.
    branches: BTreeSet<String>,
    uses: BTreeMap<String, u32>,
    /// The prefixes of all maps so far.
    all: Vec<String>,
}

/// Closes a map, also if the function drops it.
struct OpenMap<'a> {
    pass: &'a Pass,
    prefix: String,
    /// The branch that contains it.
    outer: String,
}

impl<I> MapOptions<I> {
    /// Identifies each branch by its item, which is a string or an integer, or else by a digest of
    /// its JSON.
    pub fn by_item() -> Self
    where
        I: Serialize,
    {
        Self { key: Key::Json(|item| serde_json::to_value(item)), limit: 0 }
    }

    /// Identifies each branch by a key, which must be the same in each pass.
    pub fn by_key<K: Display>(key: impl Fn(&I) -> K + Send + Sync + 'static) -> Self {
        Self { key: Key::Own(Box::new(move |item| key(item).to_string())), limit: 0 }
    }

    /// Sets the number of branches that run or wait at a time; 0 means no limit.
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    fn keys(&self, items: &[I]) -> serde_json::Result<Vec<String>> {
        let (mut uses, mut taken) = (BTreeMap::new(), BTreeSet::new());
        let keys = items.iter().map(|item| {
            let key = match &self.key {
                Key::Own(key) => key(item),
                Key::Json(json) => key_of(json(item)?),
            };
            let text = key.replace('%', "%25").replace('/', "%2F");
            let fits = text.len() <= KEY_BYTES_MAX && !text.contains(char::is_control);
            let key = if fits { text } else { digest(&Value::from(key).to_string()) };
            // An item can look like the repeat of another.
            loop {
                let key = numbered(&mut uses, &key);
                if taken.insert(key.clone()) {
                    return Ok(key);
                }
            }
        });
        keys.collect()
    }
}

impl<S: Clone> Context<S> {
    /// Calls a function for all items concurrently, and returns the results in the order of the items.
    /// The steps of each branch have the prefix `NAME/ITEM/`, so a branch may await anything.
    ///
    /// # Errors
    /// The error of the first item that has one, after all branches have ended.
    pub fn map<I: Serialize, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        name: &str,
        items: impl IntoIterator<Item = I>,
        function: impl FnMut(Self, I) -> F,
    ) -> impl Future<Output = Result<Vec<T>, E>> {
        self.map_with(name, items, MapOptions::by_item(), function)
    }

    /// Like [`map`](Self::map), with keys for the items or a limit.
    ///
    /// # Errors
    /// See [`map`](Self::map).
    pub fn map_with<I, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        name: &str,
        items: impl IntoIterator<Item = I>,
        options: MapOptions<I>,
        function: impl FnMut(Self, I) -> F,
    ) -> impl Future<Output = Result<Vec<T>, E>> {
        let items: Vec<_> = items.into_iter().collect();
        let keys = options.keys(&items).map_err(|error| {
            unrecordable(format!("the items of {name:?} need `MapOptions::by_key`: {error}"))
        });
        // Numbered at its call, since `select!` polls in a random order.
        let map =
            keys.and_then(|keys| Ok((OpenMap::new(self.pass(), self.prefixed(""), name)?, keys)));
        self.branches(map, items, options.limit, function)
    }

    async fn branches<I, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        map: Result<(OpenMap<'_>, Vec<String>), TaskError>,
        items: Vec<I>,
        limit: usize,
        mut function: impl FnMut(Self, I) -> F,
    ) -> Result<Vec<T>, E> {
        let (map, keys) = match map {
            Ok(opened) => opened,
            Err(error) => return self.pass().halt(error).await,
        };
        let mut items = items.into_iter().enumerate();
        let (mut running, mut results) = (FuturesUnordered::new(), BTreeMap::new());
        loop {
            while (limit == 0 || running.len() < limit)
                && let Some((position, item)) = items.next()
            {
                let branch = format!("{}{}/", map.prefix, self.blind(&keys[position]));
                map.pass.change(|it| it.maps.branches.insert(branch.clone()));
                let context = Self { branch: branch.clone(), ..self.clone() };
                let work = BRANCH.sync_scope(branch.clone(), || function(context, item));
                running.push(
                    BRANCH.scope(branch.clone(), async move { (position, branch, work.await) }),
                );
            }
            let Some((position, branch, result)) = running.next().await else { break };
            map.pass.change(|scheduler| {
                scheduler.maps.branches.remove(&branch);
                scheduler.resting_since = None;
                if result.is_ok() {
                    scheduler.failures.end_branch(&branch);
                }
            });
            results.insert(position, result);
        }
        results.into_values().collect()
    }
}

impl<S> Context<S> {
    /// Returns the whole name of a step. Inside a branch, an outer context acts as that of the branch.
    pub(super) fn prefixed(&self, name: &str) -> String {
        let inner = BRANCH.try_with(String::clone).ok().filter(|it| it.starts_with(&self.branch));
        inner.unwrap_or_else(|| self.branch.clone()) + name
    }
}

impl Maps {
    /// Returns the prefix of the innermost branch of an open map that contains a step.
    pub(super) fn branch_around<'a>(&self, step: &'a str) -> &'a str {
        let mut ends = step.rmatch_indices('/').map(|it| it.0 + 1);
        let map = ends.find(|end| self.open.contains_key(&step[..*end]));
        map.and_then(|end| Some(&step[..=end + step[end..].find('/')?])).unwrap_or_default()
    }

    /// Returns true if a step belongs to a map that has begun inside a branch.
    pub(super) fn is_below(&self, branch: &str, step: &str) -> bool {
        self.all.iter().any(|it| it.len() > branch.len() && step.starts_with(it))
    }

    /// Returns true if two steps are in different branches of an open map.
    pub(super) fn separate(&self, one: &str, other: &str) -> bool {
        let common = one.bytes().zip(other.bytes()).take_while(|it| it.0 == it.1).count();
        let slash = one.as_bytes()[..common].iter().rposition(|it| *it == b'/');
        slash.is_some_and(|at| self.open.contains_key(&one[..=at]))
    }

    /// Returns true if a branch has none of these steps, so that it awaits something else.
    pub(super) fn have_branch_without(&self, steps: &BTreeSet<&str>) -> bool {
        let has_step = |branch: &String| {
            steps.range(branch.as_str()..).next().is_some_and(|it| it.starts_with(branch))
        };
        !self.branches.iter().all(has_step)
    }
}

impl<'a> OpenMap<'a> {
    fn new(pass: &'a Pass, outer: String, name: &str) -> Result<Self, TaskError> {
        let name = outer.clone() + name;
        check_outside_run(&name)?;
        pass.change(|scheduler| {
            let (maps, turn) = (&mut scheduler.maps, scheduler.turn);
            if turn.is_loose && maps.open.values().any(|it| it.0 == name && it.1 != turn) {
                return Err(repeated_name(&name));
            }
            let prefix = numbered(&mut maps.uses, &name) + "/";
            maps.open.insert(prefix.clone(), (name, turn));
            maps.all.push(prefix.clone());
            Ok(Self { pass, prefix, outer })
        })
    }
}

impl Drop for OpenMap<'_> {
    fn drop(&mut self) {
        self.pass.change(|scheduler| {
            scheduler.maps.open.remove(&self.prefix);
            scheduler.maps.branches.retain(|it| !it.starts_with(&self.prefix));
            scheduler.output.pass(self.outer.clone(), format!("map {}", self.prefix));
        });
    }
}

impl<I> fmt::Debug for MapOptions<I> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("MapOptions").field("limit", &self.limit).finish_non_exhaustive()
    }
}

fn key_of(item: Value) -> String {
    match item.as_str() {
        Some(text) => text.into(),
        None if item.is_i64() || item.is_u64() => item.to_string(),
        None => digest(&sorted_json(item)),
    }
}

/// Adds `#N` to the N-th repeat of a name.
fn numbered(uses: &mut BTreeMap<String, u32>, name: &str) -> String {
    match *uses.entry(name.into()).and_modify(|it| *it += 1).or_default() {
        0 => name.into(),
        repeat => format!("{name}#{repeat}"),
    }
}
