//! The tasks that a command adds.

use super::{Command, NewTask, Step};

type Tasks<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

#[expect(clippy::wildcard_enum_match_arm, reason = "few commands add tasks")]
impl Command {
    pub fn new_tasks(&self) -> impl Iterator<Item = &NewTask> {
        // The most frequent command needs no allocation.
        let (own, others): (&[NewTask], Tasks<'_, &NewTask>) = match self {
            Self::Enqueue(enqueue) => (&enqueue.tasks, Box::new(std::iter::empty())),
            Self::StartChildren(start) => (&start.enqueue.tasks, Box::new(std::iter::empty())),
            Self::SubmitWorkflow(submit) => (&[], Box::new(submit.tasks.iter().map(|it| &it.task))),
            Self::Import(import) => (&[], Box::new(import.tasks.iter().map(|it| &it.task.task))),
            Self::Transact(all) => (&[], Box::new(all.enqueues().flat_map(|it| &it.tasks))),
            Self::ChangeTasks(change) => {
                let copies = change.plan.iter().flat_map(|it| &it.tasks).flat_map(|it| &it.copy);
                (&[], Box::new(copies.flat_map(|it| &it.tasks)))
            }
            _ => (&[], Box::new(std::iter::empty())),
        };
        own.iter().chain(others)
    }

    /// Sets the generation of the new tasks, except for imported ones and copies.
    pub fn set_generation(&mut self, generation: u32) {
        self.change_new_tasks(|task| task.generation = generation);
    }

    /// Changes the new tasks, except for imported ones and copies.
    pub fn change_new_tasks(&mut self, set: impl Fn(&mut NewTask) + Copy) {
        match self {
            Self::Enqueue(enqueue) => enqueue.tasks.iter_mut().for_each(set),
            Self::StartChildren(start) => start.enqueue.tasks.iter_mut().for_each(set),
            Self::SubmitWorkflow(all) => all.tasks.iter_mut().for_each(|it| set(&mut it.task)),
            Self::Transact(all) => {
                for step in all.operations.iter_mut().flat_map(|it| &mut it.step) {
                    if let Step::Enqueue(enqueue) = step {
                        enqueue.tasks.iter_mut().for_each(set);
                    }
                }
            }
            _ => {}
        }
    }
}
