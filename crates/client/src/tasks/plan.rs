//! Turns steps into the tasks of a request, and checks them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use ferry_api::{FailureTask, NewTask};
use ferry_types::{QueueName, Timestamp};
use serde_json::json;
use serde_json::value::RawValue;

use super::app::Declared;
use super::errors::{invalid, invalid_option};
use super::steps::{Call, Input};
use super::{Options, Step};
use crate::{Error, client};

/// The tasks of a step, each after those that it waits for.
pub(super) struct Plan {
    pub(super) tasks: Vec<Planned>,
    pub(super) is_workflow: bool,
    pub(super) on_failure: Option<FailureTask>,
}

pub(super) struct Planned {
    pub(super) queue: QueueName,
    pub(super) task: NewTask,
    /// Positions in the plan.
    pub(super) earlier: Vec<usize>,
    pub(super) idempotency_key: Option<String>,
    pub(super) traceparent: Option<String>,
}

impl Declared {
    pub(super) fn plan<O>(&self, step: &Step<O>) -> Result<Plan, Error> {
        let (mut tasks, mut positions) = (Vec::new(), HashMap::new());
        let mut todo = vec![(&step.call, false)];
        while let Some((call, is_ready)) = todo.pop() {
            if positions.contains_key(&Arc::as_ptr(call)) {
                continue;
            }
            if is_ready {
                let earlier = call.earlier.iter().map(|it| positions[&Arc::as_ptr(it)]).collect();
                positions.insert(Arc::as_ptr(call), tasks.len());
                tasks.push(self.planned_call(call, earlier)?);
            } else {
                todo.push((call, true));
                todo.extend(call.earlier.iter().rev().map(|earlier| (earlier, false)));
            }
        }
        let on_failure = step.on_failure.as_deref().map(failure_task).transpose()?;
        let is_workflow =
            tasks.len() > 1 || on_failure.is_some() || !matches!(step.call.input, Input::Own(_));
        Ok(Plan { tasks, is_workflow, on_failure })
    }

    /// Returns the only task of a step that is no workflow.
    pub(super) fn single<O>(&self, step: &Step<O>) -> Result<Planned, Error> {
        let mut plan = self.plan(step)?;
        let only = plan.tasks.pop().filter(|_| !plan.is_workflow);
        only.ok_or_else(|| invalid(&step.call.name, "a workflow needs its own call of enqueue"))
    }

    fn planned_call(&self, call: &Call, earlier: Vec<usize>) -> Result<Planned, Error> {
        let payload = match &call.input {
            Input::Own(payload) => payload
                .clone()
                .map_err(|error| invalid(&format!("the input of {}", call.name), error))?,
            Input::Result => client::json(&json!({"args": [], "kwargs": {}, "input": earlier[0]})),
            Input::Results(count) => {
                client::json(&json!({"args": [], "kwargs": {}, "inputs": earlier[..*count]}))
            }
        };
        Ok(Planned { earlier, ..self.planned(&call.name, &call.options, payload)? })
    }

    /// Applies the options of the application, of the task and of a call.
    pub(super) fn planned(
        &self,
        name: &str,
        own: &Options,
        payload: Box<RawValue>,
    ) -> Result<Planned, Error> {
        let (declared, defaults) = (self.tasks.get(name), self.defaults.clone());
        let mut options = declared
            .map(|task| &task.options)
            .into_iter()
            .chain([own])
            .fold(defaults, Options::with);
        let [queue, idempotency_key, traceparent] =
            ["queue", "idempotency_key", "traceparent"].map(|name| options.take(name));
        let queue =
            queue.as_ref().unwrap_or(&self.home).parse().map_err(|rule| invalid(name, rule))?;
        if options.fields["unique"]["key"].is_null() {
            options.take("unique");
            options.take("unique_ends");
        }
        options.fields["type"] = name.into();
        options.fields["keeps_queue"] = own.fields["queue"].is_string().into();
        let copy = options.take_declared(own);
        if !copy.is_empty() {
            options.fields["declared"] = copy.into();
        }
        let task: NewTask =
            serde_json::from_value(options.fields).map_err(|error| invalid(name, error))?;
        let inline = if self.codec.stores(&payload) { Box::default() } else { payload.clone() };
        let now =
            Timestamp::default() + SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let checked = NewTask { payload: Some(inline), ..task.clone() }.check(now);
        checked.map_err(|field| invalid_option(name, &field))?;
        let task = NewTask { payload: Some(payload), ..task };
        Ok(Planned { queue, task, earlier: Vec::new(), idempotency_key, traceparent })
    }
}

fn failure_task(call: &Call) -> Result<FailureTask, Error> {
    let (Input::Own(payload), []) = (&call.input, &call.earlier[..]) else {
        return Err(invalid("on_failure", "it must be one step, not a workflow"));
    };
    if call.options.fields.as_object().is_some_and(|it| it.values().any(|it| !it.is_null())) {
        return Err(invalid("on_failure", "it runs with the options of its queue; remove its own"));
    }
    let payload = payload.as_ref().map_err(|error| invalid("on_failure", error))?;
    Ok(FailureTask::new(call.name.to_string(), payload.to_string()))
}
