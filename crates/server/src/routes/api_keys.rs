//! API keys: create or replace, read, list and delete. Also lists the audit log.

use axum::response::Response;
use ferry_api::{ApiKeyDocument, ApiKeyList, ApiKeySettings, AuditList, LogoutRequest};
use ferry_core::Machine;
use ferry_core::command::{DeleteApiKey, LogOut, PutApiKey};
use ferry_core::rejection::{ApiKeyNotFound, Rejection};
use ferry_types::ApiKeyName;

use crate::access::{self, Grants};
use crate::operations::{prepare_read, propose, propose_with, respond, respond_with_page};
use crate::request::{ApiRequest, Caller, Page, PathParam};
use crate::response::{self, ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// `PUT /v1/api-keys/{api_key}`: creates or replaces an API key.
pub(super) async fn put(
    PathParam(api_key): PathParam<ApiKeyName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    if api_key.as_str() == Caller::OPERATOR {
        let detail = "must not be operator, the name of the key in the configuration";
        return Err(ApiError::invalid("api_key", detail).into());
    }
    let build = || {
        let settings: ApiKeySettings = request.json()?;
        let current = services
            .replica
            .view(|_, machine| machine.api_key(api_key.as_str()).map(|view| view.settings.clone()));
        let settings = translate::api_key_settings(settings, current.unwrap_or_default())?;
        Ok((PutApiKey { api_key: api_key.as_str().into(), settings: settings.clone() }, settings))
    };
    let (applied, put, settings) = propose_with(&services, &request, build).await?;
    // Workers may get tasks of more queues than before.
    services.workers.wake_scheduler();
    let document = translate::api_key_document_after_write(api_key, &settings);
    Ok(applied.created_or_ok(put.created, &document))
}

/// `GET /v1/permissions`.
pub(super) async fn permissions(
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let (index, permissions) =
        access::view(&services, &request, |index, _, grants| Ok((index, grants.document())))?;
    Ok(response::json(hyper::StatusCode::OK, index, &permissions))
}

/// `GET /v1/api-keys/{api_key}`.
pub(super) async fn get(
    PathParam(api_key): PathParam<ApiKeyName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let select = |machine: &Machine, _: &Grants<'_>| {
        Ok(machine.api_key(api_key.as_str()).map(translate::api_key_document))
    };
    let not_found = || ApiKeyNotFound { api_key: api_key.as_str().into() };
    respond(&services, &request, select, |document| {
        document.ok_or_else(|| Rejection::ApiKeyNotFound(not_found()))
    })
    .await
}

/// `DELETE /v1/api-keys/{api_key}`.
pub(super) async fn delete(
    PathParam(api_key): PathParam<ApiKeyName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || Ok(DeleteApiKey { api_key: api_key.as_str().into() });
    let (applied, _) = propose(&services, &request, build).await?;
    Ok(applied.no_content())
}

/// `POST /v1/logout`.
pub(super) async fn log_out(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let build = || {
        let LogoutRequest { session, .. } = request.json()?;
        let opened =
            access::open_session(&services.operator_keys, &session, services.replica.now());
        Ok(LogOut { end_ms: opened.map_or(0, |(_, end)| end.as_millis()) })
    };
    let (applied, _) = propose(&services, &request, build).await?;
    Ok(applied.no_content())
}

/// `GET /v1/api-keys`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let select = |machine: &Machine, _: &Grants<'_>, after: Option<&str>, max| {
        let views = machine.api_keys(after, max);
        views.into_iter().map(translate::api_key_document).collect()
    };
    let render = |api_keys, next_page_token| ApiKeyList { api_keys, next_page_token };
    respond_with_page(
        &services,
        &request,
        select,
        |document: &ApiKeyDocument| document.api_key.as_str(),
        render,
    )
    .await
}

/// `GET /v1/audit`: lists changes by administrators, newest first.
pub(super) async fn audit(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let page = Page::parse(&request)?;
    let before = page.after.as_deref().map(str::parse::<u64>).transpose();
    let before = before.map_err(|_| ApiError::invalid("page_token", "must contain a number"))?;
    let freshness = prepare_read(&services, &request).await?;
    let index = access::view(&services, &request, |index, _, _| Ok(index))?;
    let reader = services.replica.clone();
    // The state in memory can be slightly ahead of the disk.
    reader.applied(index, request.timeout).await?;
    let (before, max) = (before.unwrap_or(u64::MAX), page.limit + 1);
    let rows = tokio::task::spawn_blocking(move || reader.audit(before, max)).await;
    // If the disk fails, the node stops anyway.
    let mut rows = rows.ok().and_then(Result::ok).ok_or_else(ApiError::shutting_down)?;
    let has_more = rows.len() > page.limit;
    rows.truncate(page.limit);
    let last = rows.last().filter(|_| has_more).map(|row| row.number.to_string());
    let offset = services.replica.time_offset();
    let changes = rows.into_iter().map(|row| translate::audit_document(row, offset)).collect();
    let list = AuditList { changes, next_page_token: last.map(|last| page.token(&last)) };
    Ok(freshness.json(index, &list))
}
