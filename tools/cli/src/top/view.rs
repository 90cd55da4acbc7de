//! The groupings and orders under their names, and the request that the flags mean.

use tools_undo::pb::{TopGrouping, TopOrder, TopRequest};

use super::TopArgs;

/// A value of a flag.
#[derive(Clone, Copy)]
pub(super) struct Choice<T> {
    pub(super) name: &'static str,
    pub(super) value: T,
}

pub(super) const GROUPINGS: [Choice<TopGrouping>; 4] = [
    Choice { name: "resource", value: TopGrouping::Resource },
    Choice { name: "namespace", value: TopGrouping::Namespace },
    Choice { name: "prefix", value: TopGrouping::Prefix },
    Choice { name: "client", value: TopGrouping::Client },
];

/// In the order of the columns.
pub(super) const ORDERS: [Choice<TopOrder>; 8] = [
    Choice { name: "keys", value: TopOrder::Keys },
    Choice { name: "bytes", value: TopOrder::Bytes },
    Choice { name: "old", value: TopOrder::OldBytes },
    Choice { name: "writes", value: TopOrder::Writes },
    Choice { name: "written", value: TopOrder::WrittenBytes },
    Choice { name: "reads", value: TopOrder::Reads },
    Choice { name: "watchers", value: TopOrder::Watchers },
    Choice { name: "conflicts", value: TopOrder::Conflicts },
];

pub(super) fn name_of<T: PartialEq>(choices: &[Choice<T>], value: T) -> &'static str {
    choices.iter().find(|choice| choice.value == value).map_or("", |choice| choice.name)
}

fn value_of<T: Copy + Default>(choices: &[Choice<T>], name: &str) -> T {
    choices.iter().find(|choice| choice.name == name).map(|choice| choice.value).unwrap_or_default()
}

pub(super) fn request(args: &TopArgs, prefix: Option<&str>) -> TopRequest {
    TopRequest {
        by: value_of(&GROUPINGS, &args.by).into(),
        order: value_of(&ORDERS, &args.sort).into(),
        prefix: prefix.unwrap_or_default().to_owned().into(),
        namespace: args.namespace.clone().unwrap_or_default(),
        // An empty one would mean the standard one.
        etcd_prefix: args.etcd_prefix.as_ref().map(|prefix| format!("{prefix}/")).unwrap_or_default(),
        depth: args.depth.unwrap_or_default(),
        separator: args.separator.clone().into(),
        limit: args.limit.unwrap_or_default(),
        without_sizes: args.no_sizes,
    }
}

/// The columns that a table has.
pub(super) fn columns(request: &TopRequest) -> Vec<Choice<TopOrder>> {
    let has_sizes = !request.without_sizes && request.by() != TopGrouping::Client;
    let is_size = |order| matches!(order, TopOrder::Keys | TopOrder::Bytes | TopOrder::OldBytes);
    ORDERS.into_iter().filter(|column| has_sizes || !is_size(column.value)).collect()
}

/// The column that orders the rows in effect: a table without sizes goes by its writes.
pub(super) fn order(request: &TopRequest) -> TopOrder {
    let is_shown = columns(request).iter().any(|column| column.value == request.order());
    if is_shown { request.order() } else { TopOrder::Writes }
}
