use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::score::{Groups, score};
use crate::{Amounts, Paces, Task, Worker};

/// A round of assignments. Keeps track of the capacity that is left.
pub struct Round<'a> {
    workers: Vec<Worker>,
    paces: &'a Paces,
    groups: Groups,
    reservation: Option<Reservation>,
}

/// Capacity reserved for a task that does not fit yet: a slot and resources of one worker.
struct Reservation {
    worker: usize,
    resources: Amounts,
}

impl<'a> Round<'a> {
    /// Starts a round with the current state of the workers.
    pub fn new(workers: Vec<Worker>, paces: &'a Paces) -> Self {
        Self { workers, paces, groups: Groups::default(), reservation: None }
    }

    /// Assigns a task and returns the index of its worker. Returns `None` if no worker has enough
    /// capacity. Later tasks of the same queue with the same requirements will not fit in this
    /// round either.
    pub fn assign(&mut self, task: &Task) -> Option<usize> {
        let mut best: Option<(f64, usize)> = None;
        for (index, worker) in self.workers.iter().enumerate() {
            if !self.has_capacity(index, task) || !worker.is_eligible(task) {
                continue;
            }
            let score = score(task, worker, &self.workers, &mut self.groups, self.paces);
            if best.is_none_or(|(lowest, _)| score < lowest) {
                best = Some((score, index));
            }
        }
        let Some((_, index)) = best else {
            if self.reservation.is_none() {
                let worker = self.closest_to_capacity(task);
                let resources = || task.resources.clone();
                self.reservation =
                    worker.map(|worker| Reservation { worker, resources: resources() });
            }
            return None;
        };
        Some(self.take(index, task))
    }

    /// Assigns a task to any worker with capacity, whatever its policy. The seed chooses the worker.
    pub fn assign_by_lot(&mut self, task: &Task, seed: u64) -> Option<usize> {
        let fits = |index: &usize| {
            self.has_capacity(*index, task) && self.workers[*index].is_eligible(task)
        };
        let lot =
            |index: &usize| BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, *index));
        let Some(index) = (0..self.workers.len()).filter(fits).min_by_key(lot) else {
            return self.assign(task);
        };
        Some(self.take(index, task))
    }

    fn take(&mut self, index: usize, task: &Task) -> usize {
        self.workers[index].take(task);
        self.groups.add_task(&self.workers[index]);
        index
    }

    /// Returns true if all slots are in use or reserved.
    pub fn is_full(&self) -> bool {
        let mut workers = self.workers.iter().enumerate();
        workers.all(|(index, worker)| worker.free_slots <= self.reserved_slots(index))
    }

    /// Returns the workers with their remaining capacity.
    pub fn workers(&self) -> &[Worker] {
        &self.workers
    }

    /// Returns true if a worker has unreserved capacity for a task. Resources that the reservation
    /// still lacks are kept for it when they become free, so it makes progress with every lease
    /// that ends.
    fn has_capacity(&self, index: usize, task: &Task) -> bool {
        let worker = &self.workers[index];
        match self.reservation.as_ref().filter(|reservation| reservation.worker == index) {
            None => worker.has_capacity(task),
            Some(reservation) => {
                worker.free_slots > 1
                    && task.resources.fits_beside(&reservation.resources, &worker.free)
            }
        }
    }

    fn reserved_slots(&self, index: usize) -> u32 {
        u32::from(self.reservation.as_ref().is_some_and(|it| it.worker == index))
    }

    /// Returns the eligible worker that lacks the smallest share of a task's requirements. The
    /// share only shrinks while the reservation lasts, so later rounds choose the same worker or a
    /// better one.
    fn closest_to_capacity(&self, task: &Task) -> Option<usize> {
        let eligible = self.workers.iter().enumerate().filter(|(_, it)| it.is_eligible(task));
        let missing = eligible.map(|(index, worker)| (worker.missing_share(task), index));
        missing.min_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, index)| index)
    }
}
