use ferry_types::QueueName;
use ferry_types::limits::{DELAY_MAX, FORECAST_SLO, FORECAST_WORKERS_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::InvalidField;
use crate::problem::invalid_field::millis;

/// The query of `GET /v1/queues/{queue}/forecast`.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ForecastQuery {
    /// The target: 95 % of tasks should wait for a worker for at most this time, in milliseconds.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)), extend("default" = millis(FORECAST_SLO)))]
    pub slo_ms: Option<u64>,
    /// The number of workers to assume. A registered worker counts once for each of its slots. By
    /// default, the number observed in the last 5 minutes.
    #[schemars(range(min = 1, max = FORECAST_WORKERS_MAX))]
    pub workers: Option<u32>,
}

impl ForecastQuery {
    /// Checks that both parameters are within their limits.
    ///
    /// # Errors
    /// The first invalid parameter.
    pub fn check(&self) -> Result<(), InvalidField> {
        if let Some(slo) = self.slo_ms {
            InvalidField::check_millis("slo_ms", slo, 1, DELAY_MAX)?;
        }
        self.workers.map_or(Ok(()), |workers| {
            InvalidField::check_range("workers", workers, 1..=FORECAST_WORKERS_MAX)
        })
    }
}

/// A forecast for a queue, based on the measurements of the node that answers in the last 5
/// minutes. Values that are still unknown are null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ForecastDocument {
    /// The queue for which the forecast was made.
    pub queue: QueueName,
    /// The target for the waiting time, in milliseconds, from the request.
    pub slo_ms: u64,
    /// The number of workers that the forecast assumes. A registered worker counts once for each of
    /// its slots.
    pub workers: u32,
    /// Tasks that became ready per second.
    pub arrival_rate_per_second: f64,
    /// The squared coefficient of variation of the times between arrivals; 1 for a Poisson process.
    pub arrival_variability: f64,
    /// Tasks that one busy worker can finish per second.
    pub service_rate_per_second: Option<f64>,
    /// The squared coefficient of variation of the times from lease to ack or nack.
    pub service_variability: Option<f64>,
    /// The load as a share of the workers' capacity. Above 1 the queue grows.
    pub utilisation: Option<f64>,
    /// The mean time that a task waits for a worker, in milliseconds. Also null if the queue grows
    /// without limit.
    pub expected_wait_ms: Option<u64>,
    /// The mean number of tasks that wait for a worker. Also null if the queue grows without limit.
    pub expected_length: Option<f64>,
    /// The probability that a task waits longer than `slo_ms`.
    pub probability_over_slo: Option<f64>,
    /// The number of workers needed so that at most 5 % of new tasks, and none of the tasks that
    /// are ready now, wait longer than `slo_ms`. Null if it is above 100,000.
    pub workers_needed: Option<u32>,
    /// The time until no task is ready or leased, in milliseconds. Also null if that never happens.
    pub time_to_empty_ms: Option<u64>,
    /// The length of the period that was measured, in milliseconds.
    pub window_ms: u64,
    /// The relative error of earlier forecasts for this period: the difference between the
    /// predicted and the measured mean wait, divided by the measured one.
    pub past_error: Option<f64>,
    /// The rules that can hold tasks back, in words. The forecast does not allow for them, so its times
    /// are then only lower bounds, and more workers may not help. Left out if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignores: Vec<String>,
}
