//! Checks and converts CustomResourceDefinitions, which an apiserver stores as `v1beta1` but serves only as `v1`.
//!
//! The stored form has the parts that all versions share, such as a common schema, only once, in `spec`.

use serde_json::{Map, Value, json};

use crate::history::facts::items;

/// For each part that versions can share: its field name in `spec`, and its field name in an entry of `spec.versions`.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Checks the `spec` of a stored CustomResourceDefinition for contradictions, which can arise when an undo reverts some
/// fields and keeps later edits of others. Returns the description of the first one, or `None` if there is none.
pub(super) fn contradiction(spec: &Value) -> Option<&'static str> {
    let versions = items(spec, "/versions");
    let count =
        |name: &str| versions.iter().filter(|version| version.get(name).is_some_and(|part| part != false)).count();

    if count("storage") != 1 {
        return Some("it needs exactly one storage version");
    }
    if SHARED.iter().any(|(shared, own)| spec.get(shared).is_some() && count(own) > 0) {
        return Some("a version would have two schemas, or two sets of columns or subresources");
    }
    (spec.get("validation").is_none() && count("schema") < versions.len()).then_some("a version would lack its schema")
}

/// Converts a CustomResourceDefinition from `v1beta1` to `v1` in place. Any other object stays as it is.
pub(super) fn convert_to_served(object: &mut Value) {
    let Some(version) = object.get_mut("apiVersion").filter(|name| *name == "apiextensions.k8s.io/v1beta1") else {
        return;
    };
    *version = "apiextensions.k8s.io/v1".into();
    let Some(Value::Object(spec)) = object.get_mut("spec") else { return };
    spec.remove("version");
    spec.retain(|name, value| name != "preserveUnknownFields" || value == true);

    let shared: Map<_, _> =
        SHARED.iter().filter_map(|(name, own)| Some(((*own).to_owned(), spec.remove(*name)?))).collect();
    for version in objects_in(spec, "versions") {
        version.extend(shared.clone());
        for column in objects_in(version, "additionalPrinterColumns") {
            if let Some(path) = column.remove("JSONPath") {
                column.insert("jsonPath".to_owned(), path);
            }
        }
    }

    if let Some(Value::Object(conversion)) = spec.get_mut("conversion")
        && let Some(client) = conversion.remove("webhookClientConfig")
    {
        let versions = conversion.remove("conversionReviewVersions");
        conversion.insert("webhook".to_owned(), json!({"clientConfig": client, "conversionReviewVersions": versions}));
    }
}

fn objects_in<'a>(parent: &'a mut Map<String, Value>, list: &str) -> impl Iterator<Item = &'a mut Map<String, Value>> {
    parent.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}
