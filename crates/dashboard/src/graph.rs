//! Draws the tasks of a workflow and their dependencies as SVG.

use std::collections::BTreeMap;
use std::fmt::Write;

use ferry_api::GraphTask;
use minijinja::value::Serde;
use minijinja::{HtmlEscape, Value};

const BOX_WIDTH: usize = 160;
const BOX_HEIGHT: usize = 44;
const COLUMN_WIDTH: usize = 200;
const ROW_HEIGHT: usize = 56;
/// Number of characters of a name that fit into a box.
const NAME_MAX: usize = 19;

/// Returns the graph with the tasks that depend on nothing on the left.
pub(crate) fn graph(tasks: Serde<Vec<GraphTask>>) -> Value {
    let tasks = tasks.0;
    let places = places(&tasks);
    let columns = places.values().map(|(column, _)| column + 1).max().unwrap_or(1);
    let rows = places.values().map(|(_, row)| row + 1).max().unwrap_or(1);
    let (width, height) = (columns * COLUMN_WIDTH, rows * ROW_HEIGHT);
    let mut svg = format!(
        "<svg class=graph width={width} height={height} role=group aria-label='Tasks and dependencies'>"
    );
    for task in &tasks {
        let Some(to) = places.get(task.task_ref.as_str()) else { continue };
        for from in task.depends_on.iter().filter_map(|name| places.get(name.as_str())) {
            let (x1, y1) =
                (from.0 * COLUMN_WIDTH + BOX_WIDTH, from.1 * ROW_HEIGHT + BOX_HEIGHT / 2);
            let (x2, y2) = (to.0 * COLUMN_WIDTH, to.1 * ROW_HEIGHT + BOX_HEIGHT / 2);
            let middle = x1.midpoint(x2);
            let _ = write!(svg, "<path d='M{x1} {y1}C{middle} {y1} {middle} {y2} {x2} {y2}'/>");
        }
    }
    for task in &tasks {
        let Some((column, row)) = places.get(task.task_ref.as_str()) else { continue };
        let (x, y) = (column * COLUMN_WIDTH, row * ROW_HEIGHT);
        let name: String = task.task_ref.as_str().chars().take(NAME_MAX).collect();
        let _ = write!(
            svg,
            "<a href='/tasks/{id}'><g class='{state}'><title>{full}: {state}</title>\
             <rect x='{x}' y='{y}' width='{BOX_WIDTH}' height='{BOX_HEIGHT}' rx='6'/>\
             <text x='{text_x}' y='{name_y}'>{name}</text>\
             <text x='{text_x}' y='{state_y}' class=note>{state}</text></g></a>",
            id = task.id,
            state = task.state,
            full = HtmlEscape(task.task_ref.as_str()),
            name = HtmlEscape(&name),
            text_x = x + 10,
            name_y = y + 19,
            state_y = y + 35,
        );
    }
    svg.push_str("</svg>");
    Value::from_safe_string(svg)
}

/// Returns the column and row of each task. A task is right of all that it depends on.
fn places(tasks: &[GraphTask]) -> BTreeMap<&str, (usize, usize)> {
    let name = |number: usize| tasks[number].task_ref.as_str();
    let numbers: BTreeMap<_, _> = (0..tasks.len()).map(|number| (name(number), number)).collect();
    let mut dependants = vec![Vec::new(); tasks.len()];
    let mut unplaced_dependencies = vec![0_usize; tasks.len()];
    for (number, task) in tasks.iter().enumerate() {
        for dependency in task.depends_on.iter().filter_map(|name| numbers.get(name.as_str())) {
            dependants[*dependency].push(number);
            unplaced_dependencies[number] += 1;
        }
    }
    let mut places = BTreeMap::new();
    let mut next: Vec<_> = (0..tasks.len()).filter(|it| unplaced_dependencies[*it] == 0).collect();
    let mut column = 0;
    while !next.is_empty() {
        next.sort_unstable();
        for (row, number) in std::mem::take(&mut next).into_iter().enumerate() {
            places.insert(name(number), (column, row));
            for &dependant in &dependants[number] {
                unplaced_dependencies[dependant] -= 1;
                if unplaced_dependencies[dependant] == 0 {
                    next.push(dependant);
                }
            }
        }
        column += 1;
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_right_of_its_dependencies() {
        let task = |name: &str, depends_on: &[&str]| {
            let json = serde_json::json!({ "ref": name, "id": "t1", "queue": "q", "state": "ready",
                "attempt": 0, "depends_on": depends_on });
            serde_json::from_value::<GraphTask>(json).expect("the task is valid")
        };
        let tasks =
            [task("c", &["b", "t99"]), task("a", &[]), task("b", &["a"]), task("d", &["a"])];
        let places = places(&tasks);
        assert_eq!(["a", "b", "c", "d"].map(|name| places[name]), [(0, 0), (1, 0), (2, 0), (1, 1)]);
    }
}
