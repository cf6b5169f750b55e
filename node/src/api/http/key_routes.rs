//! The routes for a key or a part of its value. They may also be a part of a batch, so
//! [`request`](super::request) parses all of them, and their handlers differ only in their
//! documentation.

use axum::extract::{Request, State};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::openapi::{At, Expires, IfMatch, Limit, Order, Quorum, Scalar, Score};
use super::request_parts::RequestParts;
use super::{Answer, Node, keys};

macro_rules! handlers {
    ($($(#[$attribute:meta])* $name:ident;)*) => {
        $(
            $(#[$attribute])*
            fn $name(node: State<Node>, parts: RequestParts, request: Request) -> impl Future<Output = Answer> {
                keys::change(node, parts, request)
            }
        )*

        pub(super) fn all() -> OpenApiRouter<Node> {
            OpenApiRouter::new()$(.routes(routes!($name)))*
        }
    };
}

handlers! {
    /// Write a value
    ///
    /// JSON of at most 1 MiB, or bytes of at most 64 MiB:
    /// `curl -T photo.jpg http://localhost:5000/v1/keys/photo`.
    #[utoipa::path(put, path = "/v1/keys/{*key}", params(IfMatch, Expires, Quorum),
        request_body(content((Value = "application/json"), ("application/octet-stream"))), responses(
        (status = 204, description = "Done. It is on the disk.", headers(("ETag"), ("Rejoin-Token"))),
    ))]
    put_value;

    /// Remove a key
    #[utoipa::path(delete, path = "/v1/keys/{*key}", params(IfMatch, Quorum), responses(
        (status = 204, description = "Done. It is on the disk.", headers(("ETag"), ("Rejoin-Token"))),
    ))]
    delete_key;

    /// Read a number
    #[utoipa::path(get, path = "/v1/count/{*key}", params(Quorum), responses(
        (status = 200, description = "The number, or 0 if the key does not exist.", content((f64 = "application/json"))),
    ))]
    get_count;

    /// Add to a number
    #[utoipa::path(post, path = "/v1/count/{*key}", params(Quorum),
        request_body(content = Option<f64>, content_type = "application/json",
            description = "The number to add; 1 by default."), responses(
        (status = 200, description = "The sum on this node. Concurrent additions on other nodes count as well.",
         content((f64 = "application/json"))),
    ))]
    increment;

    /// Read a set
    #[utoipa::path(get, path = "/v1/sets/{key}", params(Quorum),
        responses((status = 200, description = "The members.", body = Vec<String>)))]
    get_set;

    /// Check a member
    #[utoipa::path(get, path = "/v1/sets/{key}/{*member}", params(Quorum), responses(
        (status = 200, description = "True if the set contains it.", content((bool = "application/json"))),
    ))]
    has_member;

    /// Add a member
    #[utoipa::path(put, path = "/v1/sets/{key}/{*member}", params(Quorum),
        responses((status = 204, description = "Done. It is on the disk.")))]
    add_member;

    /// Remove a member
    #[utoipa::path(delete, path = "/v1/sets/{key}/{*member}", params(Quorum),
        responses((status = 204, description = "Done. It is on the disk.")))]
    remove_member;

    /// Read all fields
    #[utoipa::path(get, path = "/v1/hashes/{key}", params(Quorum), responses(
        (status = 200, description = "An object with the fields, whose values are strings.",
         body = HashMap<String, String>),
    ))]
    get_hash;

    /// Read a field
    #[utoipa::path(get, path = "/v1/hashes/{key}/{*field}", params(Quorum), responses(
        (status = 200, description = "The value of the field.", content((String = "application/json"))),
    ))]
    get_field;

    /// Write a field
    #[utoipa::path(put, path = "/v1/hashes/{key}/{*field}", params(Quorum),
        request_body(content((Scalar = "application/json"), ("application/octet-stream"))),
        responses((status = 204, description = "Done. It is on the disk.")))]
    put_field;

    /// Remove a field
    #[utoipa::path(delete, path = "/v1/hashes/{key}/{*field}", params(Quorum),
        responses((status = 204, description = "Done. It is on the disk.")))]
    remove_field;

    /// Read a sorted set
    #[utoipa::path(get, path = "/v1/sorted/{key}", params(Limit, Order, Quorum),
        responses((status = 200, description = "Members, each with its score.", body = Vec<Vec<Value>>)))]
    get_ranks;

    /// Read a score
    #[utoipa::path(get, path = "/v1/sorted/{key}/{*member}", params(Quorum),
        responses((status = 200, description = "The score.", content((Score = "application/json")))))]
    get_score;

    /// Set a score
    #[utoipa::path(put, path = "/v1/sorted/{key}/{*member}", params(Quorum),
        request_body(content = f64, content_type = "application/json"),
        responses((status = 204, description = "Done. It is on the disk.")))]
    put_score;

    /// Add to a score
    #[utoipa::path(post, path = "/v1/sorted/{key}/{*member}", params(Quorum),
        request_body(content = Option<f64>, content_type = "application/json",
            description = "The number to add; 1 by default."), responses(
        (status = 200, description = "The sum on this node.", content((Score = "application/json"))),
    ))]
    increment_score;

    /// Remove a member
    #[utoipa::path(delete, path = "/v1/sorted/{key}/{*member}", params(Quorum),
        responses((status = 204, description = "Done. It is on the disk.")))]
    remove_score;

    /// Read a list
    #[utoipa::path(get, path = "/v1/lists/{*key}", params(Limit, Quorum),
        responses((status = 200, description = "The items.", body = Vec<String>)))]
    get_list;

    /// Add an item
    #[utoipa::path(post, path = "/v1/lists/{*key}", params(At, Quorum),
        request_body(content((Scalar = "application/json"), ("application/octet-stream"))), responses(
        (status = 200, description = "The number of items on this node.", content((u64 = "application/json"))),
    ))]
    push;

    /// Take an item
    #[utoipa::path(delete, path = "/v1/lists/{*key}", params(At, Quorum),
        responses((status = 200, description = "The item.", content((String = "application/json")))))]
    pop;
}
