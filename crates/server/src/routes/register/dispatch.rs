//! Passes requests to the router. Enqueues and settlements are so frequent that they skip it.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use ferry_api::routes::{self, Route};
use futures::FutureExt;
use hyper::Method;
use tower::Service;

use super::RouteRules;
use crate::http::Handler;
use crate::request;
use crate::response::Exit;
use crate::routes::writes::Write;
use crate::state::ProcessState;

const USUAL_PARAMETERS: &[&str] = &["create_queue", "if_annotation"];

pub(crate) fn handler(process: Arc<ProcessState>, router: Router) -> Handler {
    Arc::new(move |request| match find_write(&request) {
        Some((write, route)) => {
            let served = serve_write(Arc::clone(&process), write, route, request);
            Box::pin(served.map(IntoResponse::into_response))
        }
        None => Box::pin(router.clone().call(request).map(|Ok(response)| response)),
    })
}

/// Leaves a write to the router if it has an unusual query, or if its path needs decoding or is invalid.
fn find_write(request: &Request) -> Option<(Write, Route)> {
    let (write, route) = Write::find(request.uri().path())?.ok()?;
    let is_parameter =
        |pair: &str| pair.split_once('=').is_some_and(|it| USUAL_PARAMETERS.contains(&it.0));
    let is_usual = |query: &str| route == routes::ENQUEUE && query.split('&').all(is_parameter);
    (request.method() == Method::POST && request.uri().query().is_none_or(is_usual))
        .then_some((write, route))
}

async fn serve_write(
    process: Arc<ProcessState>,
    write: Write,
    route: Route,
    request: Request,
) -> Result<Response, Exit> {
    let services = process.services(request::timeout(request.headers())?).await?;
    let rules = RouteRules { needs: route.into(), parameters: USUAL_PARAMETERS };
    write.serve(services, &rules.read(request, &process).await?).await
}
