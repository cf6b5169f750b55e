//! Changes of the list of members: see [`change`](crate::cluster::membership::change).

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header::CONTENT_LENGTH};

use super::body::JsonBody;
use super::nodes::fetch_view;
use super::values::to_json;
use super::{Answer, ApiError, Node, json};
use crate::cluster::membership::change::{Applicant, Change, Plan};
use crate::db::Db;
use crate::keyspace::members::NodeId;

/// Retire a node, admit one, or both
///
/// A node is named by its address or its id. Without `yes`, the change is only explained.
#[utoipa::path(post, path = "/v1/members", request_body = Change,
    responses((status = 200, description = "The members after the change.", body = Plan)))]
pub(super) async fn change(
    State(node): State<Node>,
    mut headers: HeaderMap,
    body: JsonBody<Change>,
) -> Answer {
    let change = body.0;
    let is_retiring = change.retire.is_some();
    // The headers are passed on for the password, in a request without a body.
    headers.remove(CONTENT_LENGTH);
    let applicant = applicant(&node, &change, &headers).await;
    let plan =
        node.admin().run(move |db| db.cluster.change(&mut db.keys, &change, applicant.as_ref())).await?;
    let mut plan = plan.map_err(|why| {
        ApiError::new(StatusCode::CONFLICT, "refused", why.to_string(), "nothing was changed")
    })?;
    if let Some(strong) = node.group().status().await {
        plan.effects.push(match strong.leader {
            // The other one may have stopped only a moment ago.
            Some(_) if is_retiring && strong.voters.len() == 2 => {
                "Careful: the strong keyspace needs both of its two voters to remove one. To keep a single node, \
                restore a backup on it: see `rejoin restore --help`."
                    .into()
            }
            Some(_) => "The voters of the strong keyspace follow the members.".into(),
            None => "Careful: the strong keyspace has no majority, so its voters cannot change. If they are lost, \
                see `rejoin restore --help`."
                .into(),
        });
    }
    if let Some(objects) = node.object_status().await.filter(|objects| is_retiring && objects.missing > 0) {
        plan.effects.push(format!(
            "Careful: this node lacks {} chunks of objects. Those that only the retired node has are lost.",
            objects.missing
        ));
    }
    if is_retiring && node.objects.is_none() && node.admin().run(|db| db.keys.object_count()).await? > 0 {
        plan.effects.push(
            "Careful: this node keeps no chunks of objects. Ask one with a disk whether any would be lost."
                .into(),
        );
    }
    Ok(json(StatusCode::OK, to_json(&plan)))
}

/// Asks the node that is to be admitted for its state. It may be a retired one at a new address.
async fn applicant(node: &Node, change: &Change, headers: &HeaderMap) -> Option<Applicant> {
    let name = change.admit.clone()?;
    let find = move |db: &mut Db| db.cluster.find_node(&db.keys, &name).ok();
    let (_, address) = node.admin().run(find).await.ok()??;
    let address = address.parse().ok()?;
    // The request has the password of the client, and the address may be that of any program.
    if node.password.is_some() && !node.peers().is_authentic(&address).await {
        return None;
    }
    let state = fetch_view(node, &address, headers, "?limit=1").await?;
    Some(Applicant {
        id: NodeId::parse(&state.id)?,
        is_retired: state.member_state == "retired",
        versions: state.versions().collect::<Option<_>>()?,
    })
}
