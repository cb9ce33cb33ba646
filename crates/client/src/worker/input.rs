//! Reads the input of a task in the format that all of Ferry's clients share.
//!
//! A payload is the input itself, or a call: `{"args": [...], "kwargs": {...}}`. In a workflow, a
//! call can also have the position of an earlier step in `input`, or several in `inputs`. Their
//! results become its first argument.

use std::collections::BTreeMap;

use ferry_api::{OnDependencyFailure, PageQuery, TaskState};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::RunningTask;
use crate::unset::parse_value;
use crate::{Client, Error};

const PAGE_ITEMS: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call {
    args: Option<Vec<Box<RawValue>>>,
    kwargs: Option<BTreeMap<String, Box<RawValue>>>,
    #[serde(rename = "retry")]
    _retry: Option<bool>,
    input: Option<usize>,
    inputs: Option<Vec<usize>>,
}

impl RunningTask {
    /// Returns the input of a task that the Python or the TypeScript package may have enqueued: its
    /// only argument, or else an array. Named arguments count as one object. In a workflow, the
    /// results of earlier steps come first. Any other JSON payload is the input itself.
    ///
    /// # Errors
    /// `Invalid` if the input does not fit the type, or an earlier result was deleted. Other errors
    /// if the results cannot be read.
    pub async fn input<T: DeserializeOwned>(&self, client: &Client) -> Result<T, Error> {
        let payload = self.payload.as_deref().map(RawValue::get);
        let payload = payload.ok_or_else(|| Error::Invalid("the payload is not JSON".into()))?;
        let Some(call) = self.call(payload) else { return parse(payload) };
        let mut arguments = Vec::new();
        if let Some(positions) = call.inputs.clone().or(call.input.map(|it| vec![it])) {
            arguments = match self.results(client, &positions).await? {
                Some(results) if call.inputs.is_some() => vec![array(&results)],
                Some(results) => results,
                None => vec!["null".into()],
            };
        }
        arguments.extend(call.args.iter().flatten().map(|argument| argument.get().to_owned()));
        if let Some(named) = call.kwargs.filter(|named| !named.is_empty()) {
            arguments.push(serde_json::to_string(&named).expect("the keys are strings"));
        }
        match arguments.as_slice() {
            [] => parse("null"),
            [only] => parse(only),
            several => parse(&array(several)),
        }
    }

    fn call(&self, payload: &str) -> Option<Call> {
        // Serde would also read a struct from an array.
        let object = Some(payload).filter(|payload| payload.trim_start().starts_with('{'))?;
        let call: Call = serde_json::from_str(object).ok()?;
        let has_arguments = call.args.is_some() || call.kwargs.is_some();
        let has_source = call.input.is_some() || call.inputs.is_some();
        (has_arguments && (!has_source || self.workflow.is_some() || self.failed.is_some()))
            .then_some(call)
    }

    /// Returns the JSON of the results of steps. The `ref` of a step begins with its position.
    /// Returns `None` for the handler of a step that never got them, because one has not succeeded.
    async fn results(
        &self,
        client: &Client,
        positions: &[usize],
    ) -> Result<Option<Vec<String>>, Error> {
        let lease =
            self.lease.as_ref().ok_or_else(|| Error::Invalid("the task has no lease".into()))?;
        let failed = match self.failed.as_ref().and_then(|failed| failed.id) {
            Some(step) => client.task(step).await?.workflow,
            None => None,
        };
        let mut found = BTreeMap::new();
        let mut query = PageQuery { limit: Some(PAGE_ITEMS), page_token: None };
        loop {
            let page = match failed {
                Some(workflow) => {
                    client.workflow_results(workflow, &query).with_all_values().await?
                }
                None => client.lease_results(lease.id, &query).with_all_values().await?,
            };
            for item in page.results {
                let name = item.task_ref.to_string();
                let position = name.split('-').next().and_then(|start| start.parse::<usize>().ok());
                found.insert(position, item);
            }
            query.page_token = page.next_page_token;
            if query.page_token.is_none() {
                break;
            }
        }
        let runs_anyway = self.on_dependency_failure == OnDependencyFailure::Run;
        let result = |position: &usize| match found.get(&Some(*position)) {
            Some(item) if item.state == TaskState::Succeeded => {
                Ok(Some(item.result.as_deref().map_or("null", RawValue::get).to_owned()))
            }
            _ if runs_anyway => Ok(Some("null".to_owned())),
            Some(_) if self.failed.is_some() => Ok(None),
            _ => Err(Error::Invalid(format!("the result of step {position} has been deleted"))),
        };
        positions.iter().map(result).collect()
    }
}

fn array(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    parse_value(json).map_err(|error| Error::Invalid(format!("the input is invalid: {error}")))
}
