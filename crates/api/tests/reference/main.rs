//! Generates `docs/reference/api` from the OpenAPI document and from `examples.txt`.

mod errors;
mod examples;
mod overview;
mod resources;
mod route;
mod schemas;

use std::collections::BTreeSet;

use ferry_api::routes::{self, Route};
use ferry_pages::{Page, anchor};
use serde_json::Value;

use resources::{RESOURCES, Resource};
use schemas::Schemas;

const FOLDER: &str = "docs/reference/api";
const OVERVIEW: &str = "README.md";

#[test]
fn the_api_reference_is_up_to_date() {
    let mut page = Page::new(file!(), "HTTP API");
    overview::describe(&mut page, &Schemas::on(OVERVIEW));
    page.check(&format!("{FOLDER}/{OVERVIEW}"));
    for resource in RESOURCES {
        resource_page(resource).check(&format!("{FOLDER}/{}", resource.file));
    }
}

#[test]
fn every_route_is_on_one_page() {
    for route in routes::ALL {
        let listed = RESOURCES.iter().flat_map(|resource| resource.routes);
        assert_eq!(listed.filter(|listed| *listed == route).count(), 1, "pages with {route}");
    }
}

#[test]
fn the_folder_has_no_other_pages() {
    let entries = std::fs::read_dir(format!("../../{FOLDER}")).expect("the folder exists");
    let files = RESOURCES.iter().map(|resource| resource.file);
    let known: BTreeSet<_> = files.chain([OVERVIEW]).collect();
    for name in entries.flatten().map(|entry| entry.file_name()) {
        assert!(known.contains(&*name.to_string_lossy()), "{name:?} is not generated");
    }
}

fn resource_page(resource: &Resource) -> Page {
    let schemas = Schemas::on(resource.file);
    let mut page = Page::new(file!(), resource.title);
    page.text(&format!(
        "{} The [overview]({OVERVIEW}) has the conventions and errors that all routes share.",
        resource.purpose
    ));
    let index = resource.routes.iter().map(|route| {
        let link = format!("[`{route}`]({})", anchor(&route.to_string()));
        [link, text(&operation(route)["summary"]).to_owned()]
    });
    page.table(["route", "purpose"], index);
    page.text("## Routes");
    for route in resource.routes {
        route::describe(&mut page, route, &schemas);
    }
    schemas.define(&mut page);
    page
}

fn components() -> &'static Value {
    &ferry_api::openapi::document()["components"]
}

fn operation(route: &Route) -> &'static Value {
    &ferry_api::openapi::document()["paths"][route.path][route.method.as_str().to_lowercase()]
}

/// Returns the name to which a `$ref` points.
fn referred(value: &Value) -> Option<&str> {
    value["$ref"].as_str()?.rsplit('/').next()
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}
