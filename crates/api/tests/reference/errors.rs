//! Separates the errors that many routes share from those of single routes.

use ferry_api::Code;
use ferry_api::routes::{self, Method, Route};
use ferry_pages::Page;

use crate::schemas::CODES;
use crate::{components, fields, items, operation, referred, text};

/// The routes that share an error.
#[derive(Clone, Copy)]
enum Scope {
    All,
    Writes,
    /// Routes that accept this common parameter.
    With(&'static str),
    ForwardedWrites,
}

/// Adds the tables of all codes.
pub(crate) fn describe(page: &mut Page) {
    let status = |code: &Code| code.status().expect("a code that nodes send has a status");
    let mut codes = Code::ALL.to_vec();
    codes.sort_by_key(status);
    page.text("### Common errors\n\nThese errors can occur on the routes in the last column. The pages of the routes do not repeat them.");
    let common = codes.iter().filter_map(|code| {
        let routes = scope(*code)?.describe();
        Some([status(code).to_string(), format!("`{code}`"), meaning(*code), routes])
    });
    page.table(["status", "code", "meaning", "routes"], common);
    page.text("### Errors of single routes\n\nEach route lists those that it can return.");
    let others = codes.iter().filter(|code| scope(**code).is_none());
    let rows = others.map(|code| [status(code).to_string(), format!("`{code}`"), meaning(*code)]);
    page.table(["status", "code", "meaning"], rows);
}

/// Returns the codes of a route that are not common to it.
pub(crate) fn own(route: &Route) -> Vec<Code> {
    let is_common = |code: &Code| scope(*code).is_some_and(|scope| scope.includes(route));
    let mut codes = Code::ALL.to_vec();
    codes.retain(|code| is_listed(route, *code) && !is_common(code));
    codes.sort_by_key(|code| code.status());
    codes
}

fn scope(code: Code) -> Option<Scope> {
    let shared = [
        (Code::MalformedJson, Scope::Writes),
        (Code::IdempotencyMismatch, Scope::With("Idempotency-Key")),
        (Code::NoLeader, Scope::With("forward")),
        (Code::ShuttingDown, Scope::With("forward")),
        (Code::IndexNotReached, Scope::With("min_index")),
        (Code::OutcomeUnknown, Scope::ForwardedWrites),
    ];
    let any_request = text(&components()["responses"]["Problem"]["description"]);
    let is_universal = any_request.contains(&format!("`{code}`"))
        || routes::ALL.iter().all(|route| is_listed(route, code));
    let scope = shared.into_iter().find(|(shared, _)| *shared == code).map(|(_, scope)| scope);
    scope.or(is_universal.then_some(Scope::All))
}

impl Scope {
    fn includes(self, route: &Route) -> bool {
        let mut parameters = items(&operation(route)["parameters"]);
        match self {
            Self::All => true,
            Self::Writes => route.method != Method::Get,
            Self::With(name) => parameters.any(|parameter| referred(parameter) == Some(name)),
            Self::ForwardedWrites => {
                Self::Writes.includes(route) && Self::With("forward").includes(route)
            }
        }
    }

    fn describe(self) -> String {
        match self {
            Self::All => "all".to_owned(),
            Self::Writes => "all but `GET`".to_owned(),
            Self::With(name) => format!("with `{name}`"),
            Self::ForwardedWrites => "with `forward`, but not `GET`".to_owned(),
        }
    }
}

fn is_listed(route: &Route, code: Code) -> bool {
    let mut responses = fields(&operation(route)["responses"]);
    responses.any(|(_, response)| text(&response["description"]).contains(&format!("`{code}`")))
}

fn meaning(code: Code) -> String {
    let start = format!("- `{code}`: ");
    let mut lines = text(&components()["schemas"][CODES]["description"]).lines();
    lines.find_map(|line| line.strip_prefix(&start)).expect("each code is described").to_owned()
}
