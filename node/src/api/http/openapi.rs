//! The parts of `/openapi.json` that all routes share. The rest is generated from the attribute
//! `utoipa::path` of each handler, from which the router is built as well.

use axum::http::StatusCode;
use axum::response::Response;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{Object, OneOfBuilder, Schema, SchemaType, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Content, Ref, RefOr, Required, ResponseBuilder};
use utoipa::{IntoParams, OpenApi, PartialSchema, ToSchema};

use super::error::ErrorBody;
use super::params::{Params, one_of};
use super::values::to_json;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "rejoin",
        description = "A key-value store on several nodes. Each node takes writes, even while it is cut off \
            from the others, and all of them agree once they are connected again.\n\nOnly the last name in a \
            path may contain slashes. In the other ones, a slash is written as `%2F`."
    ),
    security((), ("bearer" = []), ("basic" = [])),
    components(schemas(ErrorBody))
)]
struct Base;

const ERROR: &str =
    "The request was not executed. An answer with status 429 or 503 has the header `Retry-After`.";

/// The headers of requests, with their descriptions.
const HEADERS: [(&str, &str); 4] = [
    (
        "Rejoin-Token",
        "The token of an earlier answer of any node. This node answers once it has everything that the client \
         has seen there. The status is 503 on a timeout.",
    ),
    (
        "If-Match",
        "The ETag of the value that is replaced. Later writes are kept beside the new value, as siblings. In the \
         strong keyspace they make the request fail.",
    ),
    ("If-None-Match", "`*`: the key must not exist."),
    ("Last-Event-ID", "The id of the last event that the client has received."),
];

/// Declares types for `params(…)`. Each stands for some fields of [`Params`] and some [`HEADERS`].
macro_rules! parameters {
    ($($group:ident = $names:expr;)*) => {$(
        pub(super) struct $group;

        impl IntoParams for $group {
            fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
                $names.map(parameter).into()
            }
        }
    )*};
}

parameters! {
    Session = ["Rejoin-Token", "timeout_ms"];
    Quorum = ["Rejoin-Token", "timeout_ms", "consistency"];
    Paging = ["prefix", "after", "limit"];
    Watching = ["prefix", "Last-Event-ID"];
    IfMatch = ["If-Match"];
    Conditions = ["If-Match", "If-None-Match", "timeout_ms"];
    Expires = ["expires"];
    Limit = ["limit"];
    Order = ["order"];
    At = ["at"];
}

fn parameter(name: &str) -> Parameter {
    let headers =
        HEADERS.map(|(name, about)| text(name, ParameterIn::Header).description(Some(about)).build());
    let mut all = Params::into_params(|| None).into_iter().chain(headers);
    all.find(|parameter| parameter.name == name).expect("the name is that of a field or a header")
}

fn text(name: &str, place: ParameterIn) -> ParameterBuilder {
    let required = if place == ParameterIn::Path { Required::True } else { Required::False };
    ParameterBuilder::new().name(name).parameter_in(place).required(required).schema(Some(String::schema()))
}

/// The schema of a field or an item in a request.
pub(super) struct Scalar;

impl ToSchema for Scalar {}

impl PartialSchema for Scalar {
    fn schema() -> RefOr<Schema> {
        Object::with_type(SchemaType::from_iter([Type::String, Type::Number, Type::Boolean])).into()
    }
}

/// The schema of a score in an answer. JSON has no infinite numbers.
pub(super) struct Score;

impl ToSchema for Score {}

impl PartialSchema for Score {
    fn schema() -> RefOr<Schema> {
        let (finite, infinite) = (Object::with_type(Type::Number), one_of(&["inf", "-inf"]));
        OneOfBuilder::new().item(finite).item(infinite).into()
    }
}

/// This document
#[utoipa::path(get, path = "/openapi.json", responses((status = 200, description = "OpenAPI 3.1.", body = Object)))]
pub(super) async fn serve() -> Response {
    super::json(StatusCode::OK, to_json(&document()))
}

fn document() -> utoipa::openapi::OpenApi {
    let mut document = Base::openapi().merge_from(super::documented_routes().into_openapi());
    for (path, mut item) in std::mem::take(&mut document.paths.paths) {
        // The router marks a name that may contain slashes with a star.
        let path = path.replace("{*", "{");
        let names = path.split('/').filter_map(|part| part.strip_circumfix('{', '}'));
        item.parameters = Some(names.map(|name| RefOr::T(text(name, ParameterIn::Path).build())).collect());
        for operation in
            [&mut item.get, &mut item.put, &mut item.post, &mut item.delete].into_iter().flatten()
        {
            // The names of functions are neither unique nor a part of the interface.
            operation.operation_id = None;
            operation.responses.responses.insert("default".into(), Ref::from_response_name("Error").into());
        }
        document.paths.paths.insert(path, item);
    }
    let components = document.components.get_or_insert_default();
    let body = Content::new(Some(Ref::from_schema_name(ErrorBody::name())));
    let error = ResponseBuilder::new().description(ERROR).content("application/json", body);
    components.responses.insert("Error".into(), error.into());
    let basic = HttpBuilder::new().scheme(HttpAuthScheme::Basic).description(Some("The user is `default`."));
    for (name, scheme) in [("bearer", HttpBuilder::new().scheme(HttpAuthScheme::Bearer)), ("basic", basic)] {
        components.add_security_scheme(name, SecurityScheme::Http(scheme.build()));
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_is_described_and_every_reference_resolves() {
        let text = serde_json::to_string(&document()).unwrap();
        let document: serde_json::Value = serde_json::from_str(&text).unwrap();
        for (path, item) in document["paths"].as_object().unwrap() {
            assert_eq!(item["parameters"].as_array().unwrap().len(), path.matches('{').count(), "{path}");
            for (method, operation) in
                item.as_object().unwrap().iter().filter(|(name, _)| *name != "parameters")
            {
                let responses = operation["responses"].as_object().unwrap();
                assert!(operation["summary"].is_string() && responses.len() > 1, "{method} {path}");
            }
        }
        assert!(document["paths"]["/v1/sorted/{key}/{member}"]["post"].is_object());
        for reference in text.split(r##""$ref":"#"##).skip(1) {
            let pointer = reference.split('"').next().unwrap();
            assert!(document.pointer(pointer).is_some(), "{pointer}");
        }
    }
}
