//! Named limits: create or replace, read, list and delete.

use axum::response::Response;
use ferry_api::{LimitList, LimitSettings};
use ferry_core::command::{Command, DeleteLimit, PutLimit};
use ferry_core::rejection::{LimitNotFound, Rejection};
use ferry_core::reply::LimitPut;
use ferry_core::{LimitView, Machine, Reply};
use ferry_types::LimitName;
use hyper::StatusCode;

use crate::access::Grants;
use crate::operations::{propose_and_respond, respond, respond_with_page};
use crate::request::{ApiRequest, PathParam};
use crate::response::{self, ApiError};
use crate::state::Services;
use crate::translate;

/// `PUT /v1/limits/{limit}`: creates or replaces a limit.
pub(super) async fn put(
    PathParam(limit): PathParam<LimitName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let build = || {
        let settings: LimitSettings = request.json()?;
        let settings = translate::limit_settings(settings)?;
        let put = PutLimit { limit: limit.as_str().into(), settings: settings.clone() };
        Ok((Command::PutLimit(Box::new(put)), settings))
    };
    propose_and_respond(&services, &request, build, |index, reply, settings| {
        let Reply::LimitPut(LimitPut { created, leased }) = reply else {
            return Err(ApiError::outcome_unknown());
        };
        let status = if created { StatusCode::CREATED } else { StatusCode::OK };
        let name = limit.as_str().to_owned();
        let document = translate::limit_document(LimitView { name, settings, leased });
        Ok(response::json(status, index, &document))
    })
    .await
}

/// `GET /v1/limits/{limit}`.
pub(super) async fn get(
    PathParam(limit): PathParam<LimitName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let select = |machine: &Machine, _: &Grants<'_>| Ok(machine.limit(limit.as_str()));
    let not_found = || LimitNotFound { limit: limit.as_str().into() };
    respond(&services, &request, select, |view| {
        let document = view.and_then(translate::limit_document);
        document.ok_or_else(|| Rejection::LimitNotFound(not_found()))
    })
    .await
}

/// `DELETE /v1/limits/{limit}`.
pub(super) async fn delete(
    PathParam(limit): PathParam<LimitName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let build = || {
        let delete = DeleteLimit { limit: limit.as_str().into() };
        Ok((Command::DeleteLimit(delete), ()))
    };
    propose_and_respond(&services, &request, build, |index, _, ()| Ok(response::no_content(index)))
        .await
}

/// `GET /v1/limits`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, ApiError> {
    let render = |views: Vec<LimitView>, next_page_token| {
        let limits = views.into_iter().filter_map(translate::limit_document).collect();
        LimitList { limits, next_page_token }
    };
    let select =
        |machine: &Machine, _: &Grants<'_>, after: Option<&str>, max| machine.limits(after, max);
    respond_with_page(&services, &request, select, |view| &view.name, render).await
}
