//! Detects cycles among the dependencies of a workflow.

use ferry_types::limits::CYCLE_PATH_MAX;

use crate::Rejection;
use crate::command::WorkflowTask;
use crate::rejection::DependencyCycle;

/// State of a task in the depth-first search.
#[derive(Clone, Copy, PartialEq)]
enum Visit {
    Unvisited,
    /// On the current path.
    OnPath,
    /// Not part of any cycle.
    Done,
}

/// Rejects workflows with a dependency cycle. Visits each dependency at most once.
pub(crate) fn require_acyclic(tasks: &[WorkflowTask]) -> Result<(), Rejection> {
    let mut visits = vec![Visit::Unvisited; tasks.len()];
    for start in 0..tasks.len() {
        if let Some(cycle) = cycle_from(tasks, start, &mut visits) {
            let name = |position: &usize| tasks[*position].task_ref.clone();
            let mut path: Vec<String> = cycle.iter().take(CYCLE_PATH_MAX).map(name).collect();
            if cycle.len() <= CYCLE_PATH_MAX {
                path.extend(cycle.first().map(name));
            }
            let tasks = u32::try_from(cycle.len()).expect("entries are smaller than 4 GiB");
            return Err(Rejection::DependencyCycle(DependencyCycle { path, tasks }));
        }
    }
    Ok(())
}

/// Returns the positions of the tasks in a cycle that is reachable from `start`, each followed by
/// one that it depends on.
fn cycle_from(tasks: &[WorkflowTask], start: usize, visits: &mut [Visit]) -> Option<Vec<usize>> {
    // Positions on the path, with the number of dependencies visited.
    let mut path: Vec<(usize, usize)> = Vec::new();
    let mut next = (visits[start] == Visit::Unvisited).then_some(start);
    loop {
        if let Some(position) = next {
            visits[position] = Visit::OnPath;
            path.push((position, 0));
        }
        let (position, next_after) = path.last_mut()?;
        let Some(after) = tasks[*position].after.get(*next_after) else {
            visits[*position] = Visit::Done;
            path.pop();
            next = None;
            continue;
        };
        *next_after += 1;
        let after = usize::try_from(*after).expect("`usize` has at least 32 bits");
        match visits.get(after) {
            Some(Visit::Unvisited) => next = Some(after),
            Some(Visit::OnPath) => {
                let positions = path.iter().map(|(position, _)| *position);
                return Some(positions.skip_while(|position| *position != after).collect());
            }
            Some(Visit::Done) | None => next = None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names in the cycle and its length. `after` contains the dependencies of each
    /// task as positions; a task is named after its position.
    fn path(after: &[&[u32]]) -> Option<(String, u32)> {
        let task = |(position, after): (usize, &&[u32])| WorkflowTask {
            task_ref: position.to_string(),
            after: after.to_vec(),
            ..WorkflowTask::default()
        };
        let tasks: Vec<WorkflowTask> = after.iter().enumerate().map(task).collect();
        match require_acyclic(&tasks) {
            Ok(()) => None,
            Err(Rejection::DependencyCycle(cycle)) => Some((cycle.path.join(" "), cycle.tasks)),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn cycles_are_found() {
        assert_eq!(path(&[]), None);
        assert_eq!(path(&[&[1, 2], &[3], &[3], &[]]), None, "a diamond");
        assert_eq!(path(&[&[7]]), None, "invalid positions are ignored");
        assert_eq!(path(&[&[0]]), Some(("0 0".into(), 1)));
        assert_eq!(path(&[&[1], &[0]]), Some(("0 1 0".into(), 2)));
        assert_eq!(path(&[&[1], &[2, 3], &[], &[1]]), Some(("1 3 1".into(), 2)));
        assert_eq!(path(&[&[], &[0, 3], &[], &[2, 1]]), Some(("1 3 1".into(), 2)));
    }

    #[test]
    fn long_cycles_are_shortened() {
        let after: Vec<[u32; 1]> = (0..20_000).map(|position| [(position + 1) % 20_000]).collect();
        let after: Vec<&[u32]> = after.iter().map(<[u32; 1]>::as_slice).collect();
        let (path, tasks) = path(&after).expect("there is a cycle");
        assert_eq!(tasks, 20_000);
        assert_eq!(path.split(' ').count(), CYCLE_PATH_MAX);
        let acyclic = [&after[..19_999], &[&[]]].concat();
        assert_eq!(self::path(&acyclic), None);
    }
}
