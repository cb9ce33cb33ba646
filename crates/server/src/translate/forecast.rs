//! Forecasts of waiting times from the measurements of a queue.

use ferry_api as api;
use ferry_core::{QueueView, Sums, TrafficBucket, TrafficView};
use ferry_forecast::{self as model, Backlog, Forecast, Measured, Question};
use ferry_types::Timestamp;
use ferry_types::limits::{FORECAST_SLO, FORECAST_WORKERS_MAX};

/// Returns the forecast for a queue as of `now`. The query must have been checked.
pub(crate) fn forecast_document(
    view: QueueView,
    traffic: &TrafficView,
    now: Timestamp,
    query: api::ForecastQuery,
) -> api::ForecastDocument {
    let slo_ms = query.slo_ms.unwrap_or(default_slo_ms());
    let question = Question { slo_ms, workers: query.workers, workers_max: FORECAST_WORKERS_MAX };
    let forecast = predict(&view, traffic, now, &question);
    let rounded = |millis: f64| millis.round() as u64;
    api::ForecastDocument {
        queue: view.name,
        slo_ms,
        workers: forecast.workers,
        arrival_rate_per_second: forecast.arrival_rate_per_second,
        arrival_variability: forecast.arrival_variability,
        service_rate_per_second: forecast.service_rate_per_second,
        service_variability: forecast.service_variability,
        utilisation: forecast.utilisation,
        expected_wait_ms: forecast.expected_wait_ms.map(rounded),
        expected_length: forecast.expected_length,
        probability_over_slo: forecast.probability_over_slo,
        workers_needed: forecast.workers_needed,
        time_to_empty_ms: forecast.time_to_empty_ms.map(rounded),
        window_ms: forecast.window_ms,
        past_error: forecast.past_error,
        ignores: Vec::new(),
    }
}

/// Returns the minimum number of workers with which at most 1 in 20 tasks waits longer than
/// [`FORECAST_SLO`].
pub(crate) fn workers_needed(
    view: &QueueView,
    traffic: &TrafficView,
    now: Timestamp,
) -> Option<u32> {
    let (slo_ms, workers) = (default_slo_ms(), None);
    let question = Question { slo_ms, workers, workers_max: FORECAST_WORKERS_MAX };
    predict(view, traffic, now, &question).workers_needed
}

fn predict(
    view: &QueueView,
    traffic: &TrafficView,
    now: Timestamp,
    question: &Question,
) -> Forecast {
    let buckets: Vec<model::Bucket> = traffic.buckets.iter().map(bucket).collect();
    let bucket_ms = TrafficView::BUCKET.as_millis();
    let measured = Measured {
        buckets: &buckets,
        bucket_ms: u64::try_from(bucket_ms).expect("the length of a bucket fits in a u64"),
        window_buckets: TrafficView::WINDOW,
        began_at: traffic.began_at.as_millis(),
        last_arrival_at: traffic.last_arrival_at.map(Timestamp::as_millis),
        workers: traffic.workers,
        now: now.as_millis(),
    };
    let backlog = Backlog { ready: view.counts.ready, leased: view.counts.leased };
    model::forecast(&measured, backlog, question)
}

fn bucket(bucket: &TrafficBucket) -> model::Bucket {
    let TrafficBucket { number, batches, gaps, services, waits, slots, .. } = *bucket;
    let observed = model::Observed {
        batches: sums(batches),
        gaps: sums(gaps),
        services: sums(services),
        waits: sums(waits),
        workers: slots.max(bucket.running()),
    };
    model::Bucket { number, observed }
}

fn sums(Sums { count, sum, squares }: Sums) -> model::Sums {
    model::Sums { count, sum, squares }
}

fn default_slo_ms() -> u64 {
    u64::try_from(FORECAST_SLO.as_millis()).expect("the default fits in a u64")
}

#[cfg(test)]
mod tests;
