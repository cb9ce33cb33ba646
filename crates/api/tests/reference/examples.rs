//! Shows the requests and responses of `examples.txt`, which a test in `tests/cluster` sends to a
//! real node.

use ferry_api::routes::Route;
use ferry_pages::Page;

use crate::{join, operation};

const RECORDED: &str = include_str!("examples.txt");

/// JSON that is longer than this is broken into lines.
const COLUMNS_MAX: usize = 100;

struct Exchange {
    /// The method, the path and the body, separated by spaces.
    request: &'static str,
    /// The status and the body, separated by a space.
    response: &'static str,
}

/// Adds the recorded successes of a route, or else the request in the OpenAPI document.
pub(crate) fn of_route(page: &mut Page, route: &Route) {
    let successes = exchanges().filter(|exchange| exchange.response.starts_with('2'));
    let successes: Vec<_> = successes.filter(|exchange| exchange.is_for(route)).collect();
    for exchange in &successes {
        exchange.show(page);
    }
    let body = &operation(route)["requestBody"]["content"]["application/json"]["example"];
    if successes.is_empty() && !body.is_null() {
        page.code("http", &format!("{route}\n\n{}", format_json(&body.to_string(), 0, 0)));
    }
}

pub(crate) fn of_errors(page: &mut Page) {
    for exchange in exchanges().filter(|exchange| !exchange.response.starts_with('2')) {
        exchange.show(page);
    }
}

fn exchanges() -> impl Iterator<Item = Exchange> {
    RECORDED.lines().zip(RECORDED.lines().skip(1)).filter_map(|(line, next)| {
        Some(Exchange { request: line.strip_prefix("> ")?, response: next.strip_prefix("< ")? })
    })
}

impl Exchange {
    fn is_for(&self, route: &Route) -> bool {
        let mut words = self.request.split([' ', '?']);
        let has_method = words.next() == Some(route.method.as_str());
        let parameter = words.next().and_then(|path| route.parameter_in(path));
        has_method && parameter.is_some_and(|parameter| !parameter.contains('/'))
    }

    fn show(&self, page: &mut Page) {
        let response = format!("HTTP/1.1 {}", self.response);
        let messages = [self.request, &response].map(|message| match message.find(" {") {
            Some(end) => format!("{}\n{}", &message[..end], format_json(&message[end + 1..], 0, 0)),
            None => message.to_owned(),
        });
        page.code("http", &messages.join("\n\n"));
    }
}

/// Formats compact JSON that begins at `column`, and keeps the order of its fields. A value that is
/// too long gets a line for each of its parts.
fn format_json(json: &str, indent: usize, column: usize) -> String {
    if !json.starts_with(['{', '[']) || json.len() == 2 {
        return json.to_owned();
    }
    let (open, rest) = json.split_at(1);
    let (inner, close) = rest.split_at(rest.len() - 1);
    let parts = split(inner, ',').into_iter().map(|part| match split(part, ':')[..] {
        [name, value] => {
            format!("{name}: {}", format_json(value, indent + 2, indent + name.len() + 4))
        }
        _ => format_json(part, indent + 2, indent + 2),
    });
    let line = format!("{open}{}{close}", join(parts.clone(), ", "));
    if column + line.len() <= COLUMNS_MAX && !line.contains('\n') {
        return line;
    }
    let margin = " ".repeat(indent);
    let lines = join(parts.map(|part| format!("{margin}  {part}")), ",\n");
    format!("{open}\n{lines}\n{margin}{close}")
}

/// Splits JSON at the separators that are outside of strings, objects and arrays.
fn split(json: &str, separator: char) -> Vec<&str> {
    let mut depth = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    let parts = json.split(|letter: char| {
        match letter {
            '"' if !is_escaped => in_string = !in_string,
            '{' | '[' if !in_string => depth += 1,
            '}' | ']' if !in_string => depth -= 1,
            _ => {}
        }
        is_escaped = letter == '\\' && !is_escaped;
        letter == separator && depth == 0 && !in_string
    });
    parts.collect()
}
