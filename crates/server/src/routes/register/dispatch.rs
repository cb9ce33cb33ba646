//! Passes requests to the router. Enqueues and settlements are so frequent that they skip it.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use ferry_api::routes::Route;
use futures::FutureExt;
use hyper::Method;
use tower::Service;

use super::RouteRules;
use crate::http::Handler;
use crate::request;
use crate::response::Exit;
use crate::routes::writes::Write;
use crate::state::ProcessState;

pub(crate) fn handler(process: Arc<ProcessState>, router: Router) -> Handler {
    Arc::new(move |request| match find_write(&request) {
        Some((write, route)) => {
            let served = serve_write(Arc::clone(&process), write, route, request);
            Box::pin(served.map(IntoResponse::into_response))
        }
        None => Box::pin(router.clone().call(request).map(|Ok(response)| response)),
    })
}

/// Leaves a write to the router if it has a query, or if its path needs decoding or is invalid.
fn find_write(request: &Request) -> Option<(Write, Route)> {
    if request.method() != Method::POST || request.uri().query().is_some() {
        return None;
    }
    Write::find(request.uri().path())?.ok()
}

async fn serve_write(
    process: Arc<ProcessState>,
    write: Write,
    route: Route,
    request: Request,
) -> Result<Response, Exit> {
    let services = process.services(request::timeout(request.headers())?).await?;
    let rules = RouteRules { access: route.access, parameters: &[] };
    write.serve(services, &rules.read(request, &process).await?).await
}
