//! The paths of tags in Avro: `NAMESPACE.RECORD` and `NAMESPACE.RECORD.FIELD`. A request may omit the namespace.

use std::ops::ControlFlow;

use super::{Entity, Route, Tagged, enter};
use crate::Invalid;
use crate::exact::Json;

/// A record of a canonical text, which has short names.
struct Record<'a> {
    namespace: &'a str,
    name: &'a str,
    node: &'a Json,
}

impl Record<'_> {
    fn path(&self) -> String {
        if self.namespace.is_empty() {
            self.name.to_owned()
        } else {
            format!("{}.{}", self.namespace, self.name)
        }
    }
}

fn text<'a>(node: &'a Json, name: &str) -> Option<&'a str> {
    node.get(name)?.as_str()
}

/// Calls `each` for the records in `node`, a type or a field, or a list of them.
fn visit<'a, B>(
    node: &'a Json,
    namespace: &'a str,
    route: &mut Route,
    each: &mut impl FnMut(&Record<'a>, &Route) -> ControlFlow<B>,
) -> ControlFlow<B> {
    let depth = route.len();
    for (at, item) in node.as_array().unwrap_or_default().iter().enumerate() {
        route.push(at);
        visit(item, namespace, route, each)?;
        route.truncate(depth);
    }
    let (inner, namespace) = match text(node, "type") {
        Some("record" | "error") => {
            let namespace = text(node, "namespace").unwrap_or(namespace);
            each(&Record { namespace, name: text(node, "name").unwrap_or_default(), node }, route)?;
            ("fields", namespace)
        }
        Some("array") => ("items", namespace),
        Some("map") => ("values", namespace),
        _ => ("type", namespace),
    };
    if let Some(part) = enter(node, inner, route) {
        visit(part, namespace, route, each)?;
        route.truncate(depth);
    }
    ControlFlow::Continue(())
}

pub(super) fn collect(root: &Json, found: &mut Tagged) -> Result<(), Invalid> {
    let mut add = |record: &Record<'_>| {
        found.add(record.node, false, || record.path())?;
        record.node.get("fields").and_then(Json::as_array).unwrap_or_default().iter().try_for_each(|field| {
            found
                .add(field, true, || format!("{}.{}", record.path(), text(field, "name").unwrap_or_default()))
        })
    };
    let mut each =
        |record: &Record<'_>, _: &Route| add(record).map_or_else(ControlFlow::Break, ControlFlow::Continue);
    visit(root, "", &mut Route::new(), &mut each).break_value().map_or(Ok(()), Err)
}

pub(super) fn find(root: &Json, entity: &Entity) -> Option<Route> {
    let (path, field) = match entity.path.rsplit_once('.') {
        _ if !entity.is_field => (entity.path.as_str(), None),
        split => split.map(|(path, field)| (path, Some(field)))?,
    };
    let (namespace, name) = path.rsplit_once('.').unwrap_or(("", path));
    let within = |record: &Record<'_>, mut route: Route| {
        if field.is_some() {
            let fields = enter(record.node, "fields", &mut route)?.as_array()?;
            route.push(fields.iter().position(|it| text(it, "name") == field)?);
        }
        Some(route)
    };
    let search = |is_exact: bool| {
        let mut each = |record: &Record<'_>, route: &Route| {
            let is_named = record.name == name && (!is_exact || record.namespace == namespace);
            let found = is_named.then(|| within(record, route.clone())).flatten();
            found.map_or(ControlFlow::Continue(()), ControlFlow::Break)
        };
        visit(root, "", &mut Route::new(), &mut each).break_value()
    };
    search(true).or_else(|| namespace.is_empty().then(|| search(false))?)
}
